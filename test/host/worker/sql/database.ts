import type { Test } from 'tap'
import { WorkerDatabase } from '../../../../src/host/worker/sql/worker-database.ts'
import { SectionState } from '../../../../src/worker/state.ts'

/** A worker's database, without a host. `before`: one whose state it opens. */
export class Database {
  readonly state: SectionState
  readonly #database: WorkerDatabase

  constructor(t: Test, schema: readonly string[], before?: Pick<Database, 'state'>) {
    this.state = new SectionState(before?.state.sections)
    this.#database = new WorkerDatabase({ state: this.state, schema, bytesMax: () => 1e9 })
    t.teardown(() => this.#database.close())
  }

  /** Runs statements in one turn, and returns the rows of the last one. */
  turn(...texts: string[]): unknown[] {
    this.state.beginTurn()
    try {
      const [rows] = texts.map((text) => this.#database.sql.exec(text).toArray()).slice(-1)
      this.#database.commit()
      this.state.endTurn()
      this.#database.accepted()
      return rows!
    } catch (error) {
      this.#database.rollBack()
      this.state.rollBack()
      throw error
    }
  }
}
