import { Worker, type WorkerSocket } from 'aries'

/** Any server with the API of OpenAI. The default is Ollama on this machine. */
const MODEL_URL = process.env['MODEL_URL'] ?? 'http://127.0.0.1:11434/v1'
const MODEL = process.env['MODEL'] ?? 'llama3.2'
const RETRY_MS = 2_000
/** The model sees only these messages. */
const KEPT = 100

interface Message {
  readonly role: 'user' | 'assistant'
  readonly content: string
}

interface AssistantState {
  messages: readonly Message[]
  /** The answer that is being written. */
  run: string
}

/**
 * A chat with a language model. All clients see the answer while it is written, and it is saved at
 * its end. Neither a slow model nor a crash interrupts the chat.
 */
export default class Assistant extends Worker<AssistantState> {
  static readonly sessions = 'durable'

  /** A crash ended the work on an answer, unless its alarm will begin it again. */
  override start(): void {
    if (this.state.has('run') && this.getAlarm() === null) this.#answer()
  }

  fetch(): Response {
    return Response.json(this.#messages)
  }

  override webSocketMessage(_: WorkerSocket, question: string | Uint8Array): void {
    this.#add({ role: 'user', content: String(question) })
    this.#answer()
  }

  /** Sends a part of the answer to the clients. False: another answer has begun. */
  write(run: string, part: string): boolean {
    const isCurrent = run === this.state.get('run')
    if (isCurrent) this.#tell({ part })
    return isCurrent
  }

  finish(run: string, content: string): void {
    if (run !== this.state.get('run')) return
    this.state.delete('run')
    this.#add({ role: 'assistant', content })
  }

  retryLater(run: string): void {
    if (run === this.state.get('run')) this.setAlarm(Date.now() + RETRY_MS)
  }

  override alarm(): void {
    this.#answer()
  }

  get #messages(): readonly Message[] {
    return this.state.get('messages') ?? []
  }

  #add(message: Message): void {
    this.state.set('messages', [...this.#messages, message].slice(-KEPT))
    this.#tell(message)
  }

  #tell(what: object): void {
    for (const socket of this.webSockets) socket.send(JSON.stringify(what))
  }

  /** The model answers after this turn, so the chat goes on. What it says comes back as calls. */
  #answer(): void {
    const run = crypto.randomUUID()
    this.state.set('run', run)
    this.setAlarm(null)
    this.#tell({ answer: 'begins' })
    const self = this.workers.get<Assistant>('assistant', this.key).call
    const work = async (): Promise<void> => {
      let answer = ''
      for await (const part of partsOf(this.#messages)) {
        answer += part
        if (!(await self.write(run, part))) return
      }
      await self.finish(run, answer)
    }
    this.waitUntil(
      work().catch(async (error: unknown) => {
        console.warn('the model does not answer', error)
        await self.retryLater(run)
      }),
    )
  }
}

/** The parts of the answer as the model writes them: server-sent events with JSON. */
async function* partsOf(messages: readonly Message[]): AsyncGenerator<string> {
  const response = await fetch(`${MODEL_URL}/chat/completions`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ model: MODEL, messages, stream: true }),
  })
  if (!response.ok || !response.body) throw new Error(`status ${response.status}`)
  let rest = ''
  for await (const text of response.body.pipeThrough(new TextDecoderStream())) {
    const lines = (rest + text).split('\n')
    rest = lines.pop()!
    for (const line of lines) {
      if (!line.startsWith('data: {')) continue
      const { choices } = JSON.parse(line.slice(6)) as { choices: { delta: Partial<Message> }[] }
      yield choices[0]?.delta.content ?? ''
    }
  }
}
