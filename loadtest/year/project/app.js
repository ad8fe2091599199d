import express from 'express'
import { answer } from './answer.js'

export const app = express()
app.use(express.text())
app.all(['/api', '/command'], (request, response) => void response.send(answer(request.query.key)))
