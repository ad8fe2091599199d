/** The interface between the folders that the front serves and the engine that sends their files. */
import type { Fields } from '../../wire/http1/fields.ts'
import type { OpenFile } from './open-file.ts'
import type { ParsedResponse } from './response-head.ts'

export interface FileRequest {
  readonly method: string
  /** Path in the folder, percent-encoded, and query. */
  readonly target: string
  readonly fields: Pick<Fields, 'get' | 'list'>
}

/** The bytes of a file from `start` to `end`, inclusive. */
export interface FilePart {
  readonly start: number
  readonly end: number
}

/** Parts of a file, and bytes to send between them. The receiver calls `file.release`. */
export interface LargeBody {
  readonly file: OpenFile
  readonly pieces: readonly (FilePart | Buffer)[]
}

export interface FileAnswer {
  readonly response: ParsedResponse
  /** Absent if there is no body, or a `large` one instead. */
  readonly body?: Buffer | undefined
  readonly large?: LargeBody | undefined
}

export interface ServedFolder {
  /** `isEdited`: the head must not be shared between requests. Throws if the file cannot be opened. */
  answer(request: FileRequest, isEdited: boolean): FileAnswer | Promise<FileAnswer>
}
