/**
 * An application with a loader function runs only in the process of its worker. So each node finds its files without
 * running them: see docs/internals/processes.md.
 */
import { once } from 'node:events'
import { Worker } from 'node:worker_threads'
import { entryUrl } from '../../base/child-process.ts'
import { ownFilesFlags } from '../../base/own-files.ts'
import { applicationOf } from '../../worker/application.ts'
import { CodeImage } from './code-image.ts'
import { type ApplicationFiles, applicationKeys } from './module-graph.ts'

/** They let the thread parse and resolve as Node does. The flags of the host would show to authors. */
const THREAD_FLAGS = [
  '--experimental-vm-modules',
  '--experimental-import-meta-resolve',
  '--no-warnings',
]

export interface FilesOrder {
  /** The module of the class. */
  readonly file: string
  /** The source text of the loader function. */
  readonly loader: string
  /** The descriptor of the code image. */
  readonly imageFile: number | undefined
  /** The image stays as it is, and a package that `require` cannot find is a fault. */
  readonly isProbe?: boolean
}

/** Undefined: no code is kept. It is read at once, because authors may change `process.argv`. */
const imageFile = process.argv[2] === undefined ? undefined : Number(process.argv[2])
const reading = new WeakMap<object, Promise<ApplicationFiles>>()

/**
 * Puts the files of the class's application into the code image, unless another process has done that. Resolves with the
 * reason why the application cannot load, if that is certain. Does nothing for other classes, and never rejects.
 */
export async function readApplication(
  name: string,
  file: string,
  workerClass: object,
): Promise<string | undefined> {
  const loader = applicationOf(workerClass)?.loaderText
  if (loader === undefined) return undefined
  if (!reading.has(workerClass)) reading.set(workerClass, filesOf({ file, loader, imageFile }))
  const { fault } = await reading.get(workerClass)!
  return fault && `the application of class ${name} does not load: ${fault}`
}

/** Resolves with the reason why the class's application cannot load on this machine, if its files show one. Never rejects. */
export async function probeApplication(
  file: string,
  workerClass: object,
): Promise<string | undefined> {
  const loader = applicationOf(workerClass)?.loaderText
  if (loader === undefined) return undefined
  const files = await inThread({ file, loader, imageFile, isProbe: true }).catch(() => undefined)
  return files?.fault
}

async function filesOf(order: FilesOrder): Promise<ApplicationFiles> {
  const image = imageFile === undefined ? undefined : new CodeImage(imageFile)
  const keys = applicationKeys(order.file)
  const known = image?.get(keys.files) as ApplicationFiles | undefined
  if (known) return known
  image?.put(keys.begun, {})
  // A failure of the thread says nothing about the application.
  const files = await inThread(order).catch(() => ({ modules: [] }))
  image?.put(keys.files, files)
  return files
}

/** In a thread, the parsing neither holds up the host's workers nor leaves anything in their heap. */
async function inThread(order: FilesOrder): Promise<ApplicationFiles> {
  const thread = new Worker(entryUrl('host/authors/application-files-thread.ts'), {
    workerData: order,
    execArgv: [...THREAD_FLAGS, ...ownFilesFlags()],
  })
  try {
    const [files] = await once(thread, 'message')
    return files as ApplicationFiles
  } finally {
    void thread.terminate()
  }
}
