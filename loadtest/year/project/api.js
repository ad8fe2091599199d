import { fromNode } from 'aries'
import express from 'express'
import { answer } from './answer.js'

const app = express()
app.use(express.text())
app.all('/api', (_request, response) => void response.send(answer()))
export default fromNode(app)
