import { createServer } from 'node:http'
import { Server } from 'socket.io'
import { answer } from './answer.js'

export const server = createServer()
const io = new Server(server)
io.on('connection', (socket) => socket.on('say', (_text, acknowledge) => acknowledge(answer())))
process.on('SIGTERM', () => io.close(() => process.exit(0)))
