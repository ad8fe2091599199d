/** Entry point of the thread of the `Holder`. */
import { parentPort, workerData } from 'node:worker_threads'
import { createLogger } from '../../base/log.ts'
import { Port } from '../../base/port.ts'
import { Holder, type HolderSetup, type ServedToHolder } from './holder.ts'

const setup = workerData as HolderSetup
const log = createLogger(setup.log.identity, setup.log.level).child({ component: 'addresses' })
const mainThread = new Port<ServedToHolder>(parentPort!)
mainThread.serve(new Holder({ log, mainThread }, setup).methods)
parentPort!.on('message', mainThread.receive)
