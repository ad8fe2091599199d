import { createServer } from 'node:http'
import { Server } from 'socket.io'
import { answer } from './answer.js'

const server = createServer()
const io = new Server(server)
io.on('connection', (socket) =>
  socket.on('say', (text, acknowledge) => acknowledge(answer(text.split(' ')[0]))),
)
process.on('SIGTERM', () => io.close(() => process.exit(0)))
server.listen(process.env.PORT, '127.0.0.1')
