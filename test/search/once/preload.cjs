// Runs first in every process and thread of a node, and lets its writes to the store meet the fates of `cases.ts`. It
// knows SQLite and the protocol of PostgreSQL, but nothing of Aries. JavaScript, because types would slow each start.
const { readdirSync, renameSync } = require('node:fs')
const { Socket } = require('node:net')
const { DatabaseSync } = require('node:sqlite')

process.env.ONCE_NODE ??= String(process.pid)
const { ONCE_FATES, ONCE_NODE, ONCE_PORT, ONCE_BACKUP, ONCE_CHANGES } = process.env

/** Takes the next fate. Of several processes only one can rename its file. */
function nextFate() {
  for (const name of readdirSync(`${ONCE_FATES}/waiting`).sort()) {
    try {
      renameSync(`${ONCE_FATES}/waiting/${name}`, `${ONCE_FATES}/met/${name},${process.pid}`)
      return name.split(',')[1]
    } catch {}
  }
  return 'pass'
}

function die(fate) {
  if (fate.includes('node')) process.kill(Number(ONCE_NODE), 'SIGKILL')
  process.kill(process.pid, 'SIGKILL')
}

function hookSqlite() {
  const { exec } = DatabaseSync.prototype
  const failure = (message, errcode) => Object.assign(new Error(message), { errcode })
  const changes = (db) => db.prepare('SELECT total_changes() AS n').get().n
  let changesAtBegin = 0
  DatabaseSync.prototype.exec = function (sql) {
    if (!this.location()?.endsWith('/aries.db')) return exec.call(this, sql)
    if (sql.startsWith('BEGIN')) changesAtBegin = changes(this)
    // A transaction without changes writes nothing, so no disk can fail it.
    const fate = sql === 'COMMIT' && changes(this) > changesAtBegin ? nextFate() : 'pass'
    if (fate.endsWith('before')) die(fate)
    if (fate === 'refuse') throw failure('database or disk is full', 13)
    exec.call(this, sql)
    if (fate.endsWith('after')) die(fate)
    if (fate === 'lose answer') throw failure('disk I/O error', 1034)
  }
}

/** The driver writes each message by itself. Parse (`P`) names a statement, and Bind (`B`) begins to run one. */
function hookPostgres() {
  const { write } = Socket.prototype
  const writing = new Set()
  const refused = Buffer.from("P\0\0\0\0\0SELECT 'refused'::int\0\0\0")
  refused.writeInt32BE(refused.length - 1, 1)
  Socket.prototype.write = function (data, ...rest) {
    if (this.remotePort !== Number(ONCE_PORT)) return write.call(this, data, ...rest)
    const type = data.toString('latin1', 0, 1)
    const [first, second = ''] = data.toString('latin1', 5, 10_000).split('\0')
    if (type === 'P')
      writing[/INSERT INTO|UPDATE \w|DELETE FROM/.test(second) ? 'add' : 'delete'](first)
    const fate = type === 'B' && writing.has(second) ? nextFate() : 'pass'
    if (fate.endsWith('before')) die(fate)
    // After an error the server skips the rest of the statement.
    if (fate === 'refuse') write.call(this, refused)
    if (fate.endsWith('after') || fate === 'lose answer') {
      this.push = (answer) => {
        // The server has committed when it is ready for the next query.
        if (answer !== null && !answer.includes('Z\0\0\0\x05')) return true
        if (fate !== 'lose answer') die(fate)
        this.destroy()
      }
    }
    return write.call(this, data, ...rest)
  }
}

/** For `aries checkpoint`: dies when the files in a folder have changed so often. */
function hookBackup() {
  const seen = new Set()
  const after = () => {
    const entries = readdirSync(ONCE_BACKUP, { recursive: true, withFileTypes: true })
    seen.add(entries.map((entry) => (entry.isFile() ? entry.name : '')).join(''))
    if (seen.size > Number(ONCE_CHANGES)) die('')
  }
  require('node:async_hooks').createHook({ after }).enable()
}

if (ONCE_BACKUP) hookBackup()
else if (ONCE_PORT) hookPostgres()
else hookSqlite()
