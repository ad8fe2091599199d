/**
 * Sends small requests at a steady rate over raw sockets. Node's HTTP clients send them in bursts
 * and use part of a core, which affects their latencies more than the server does.
 */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { quantile } from '../../test/helpers/load.ts'

const CONNECTIONS = 64

interface Load {
  readonly url: string
  readonly path: string
  readonly perSecond: number
  readonly seconds: number
}

/**
 * The 99th percentile of the latency in milliseconds, counted from the time when each request was
 * due. Every answer must fit into one packet.
 */
export async function steadyP99(load: Load): Promise<number> {
  const { hostname, port, host } = new URL(load.url)
  const head = `GET ${load.path} HTTP/1.1\r\nHost: ${host}\r\n\r\n`
  const latencies: number[] = []
  const idle: Socket[] = []
  const due = new Map<Socket, number>()
  for (let i = 0; i < CONNECTIONS; i++) {
    const socket = connect({ host: hostname, port: Number(port), noDelay: true })
    await once(socket, 'connect')
    socket.on('data', () => {
      latencies.push(performance.now() - due.get(socket)!)
      idle.push(socket)
    })
    idle.push(socket)
  }
  const beganMs = performance.now()
  const count = load.perSecond * load.seconds
  for (let sent = 0; sent < count;) {
    const dueMs = beganMs + (sent * 1_000) / load.perSecond
    const socket = dueMs <= performance.now() ? idle.shift() : undefined
    if (socket === undefined) await setTimeout(1)
    else {
      due.set(socket, dueMs)
      socket.write(head)
      sent++
    }
  }
  while (latencies.length < count) await setTimeout(1)
  for (const socket of idle) socket.destroy()
  return quantile(latencies, 0.99)
}
