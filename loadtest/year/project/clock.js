/** Ticks four times a second. It logs a tick that fails and goes on, as the libraries for cron do. */
import { appendFileSync } from 'node:fs'
import { answer } from './answer.js'
import { call } from './call.js'

let ticks = 0

async function tick() {
  appendFileSync(`${process.env.RECORDS}/ticks.log`, `${process.env.ARIES_FENCING_TOKEN}\n`)
  await call('/tick', answer(ticks++))
}

const tickOrLog = () => void tick().catch((error) => console.error(error.message))
tickOrLog()
setInterval(tickOrLog, 250)
