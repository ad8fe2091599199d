/** Programs that know nothing of Aries, each in a first version, a second version and bad versions. */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inheritedEnv } from '../../helpers/aries.ts'
import { writeFiles } from '../../helpers/write-files.ts'

export type Version = 'one' | 'two' | 'bad' | 'broken'
type Edit = readonly [file: string, from: string, to: string]

export interface Program {
  /** Makes the folder `project`, which then gets the `files`. */
  readonly generate: string
  readonly files?: Readonly<Record<string, string>>
  readonly build?: string
  readonly command: string
  /** The versions `one` and `two` add their name to this text of the page. */
  readonly text: readonly [file: string, text: string]
  /** `edit`: without it, the bad version lacks its build. `shown`: what its push prints. */
  readonly bad: { readonly edit?: Edit; readonly shown: string }
  /** The version `broken` is `two` with this file, which imports the missing module `billing`. */
  readonly broken?: readonly [file: string, text: string]
}

const install = (name: string): string =>
  `mkdir project && cd project && npm init --yes && npm install ${name}`
const JUDGED = 'requests to the command web have failed with the new code'
/** One pixel. */
const PNG =
  'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8BQDwAEhQGAhKmMIQAAAABJRU5ErkJggg=='

export const PROGRAMS = {
  hapi: {
    generate: install('@hapi/hapi'),
    files: {
      'server.js': `const server = require('@hapi/hapi').server({ port: process.env.PORT, host: '127.0.0.1' })
const { setTimeout: sleep } = require('node:timers/promises')
server.route({ method: '*', path: '/', handler: () => 'Hello' })
server.route({ method: 'POST', path: '/slow', handler: () => sleep(4000, 'paid') })
server.start()
`,
    },
    command: 'npm start',
    text: ['server.js', 'Hello'],
    bad: { edit: ['server.js', "'Hello'", 'missing'], shown: JUDGED },
  },
  'socket.io': {
    generate: install('socket.io'),
    files: {
      'server.js': `const server = require('node:http').createServer((_, response) => response.end('Hello'))
const io = require('socket.io')(server)
io.on('connection', (socket) => {
  let count = 0
  socket.on('count', (answer) => answer(++count))
})
server.listen(process.env.PORT)
`,
    },
    command: 'npm start',
    text: ['server.js', 'Hello'],
    bad: { edit: ['server.js', "'socket.io'", "'socket.oi'"], shown: 'Cannot find module' },
  },
  gunicorn: {
    generate: 'mkdir project',
    files: {
      'app.py': `def app(environ, start_response):
    environ['wsgi.input'].read()
    body = b'Hello'
    start_response('200 OK', [('Content-Length', str(len(body)))])
    return [body]
`,
    },
    command: 'gunicorn app:app',
    text: ['app.py', 'Hello'],
    bad: { edit: ['app.py', "b'Hello'", 'missing'], shown: JUDGED },
  },
  django: {
    generate: `mkdir project && cd project && django-admin startproject shop .
      sed -i "s/^DEBUG = .*/DEBUG = False/; s/^ALLOWED_HOSTS = .*/ALLOWED_HOSTS = ['10.77.0.1']/" shop/settings.py`,
    files: {
      '.gitignore': '__pycache__/\n*.py[cod]\ndb.sqlite3\n.env\nbuild/\ndist/\n',
      'shop/urls.py': `from django.http import HttpResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt
urlpatterns = [path('', csrf_exempt(lambda request: HttpResponse('Hello')))]
`,
    },
    // It leaves `__pycache__`, as every run on the developer's machine does.
    build: '/usr/bin/python3 manage.py check',
    command: 'gunicorn shop.wsgi',
    text: ['shop/urls.py', 'Hello'],
    bad: { edit: ['shop/urls.py', "'Hello'", 'missing'], shown: JUDGED },
    broken: ['shop/wsgi.py', 'import time\ntime.sleep(2)\nimport billing\n'],
  },
  'cross-env': {
    generate: `${install('express cross-env')}
      npm pkg set scripts.build='mkdir -p dist && cp server.js dist' scripts.start='cross-env NODE_ENV=production node dist/server.js'`,
    files: {
      '.gitignore': 'node_modules\ndist\n',
      'server.js': `const app = require('express')().all('/', (_, response) => response.send('Hello'))
const server = app.listen(process.env.PORT)
process.once('SIGTERM', () => server.close())
`,
    },
    build: 'npm run build',
    command: 'npm start',
    text: ['server.js', 'Hello'],
    bad: { edit: ['server.js', "'Hello'", 'missing'], shown: JUDGED },
    broken: ['dist/server.js', "require('billing')\n"],
  },
  nest: {
    generate:
      'npx --yes @nestjs/cli new project --package-manager npm --skip-git --no-observe --skip-skills',
    build: 'npm run build',
    // Its `npm start` compiles the project.
    command: 'npm run start:prod',
    text: ['src/app.service.ts', 'Hello World!'],
    bad: { edit: ['src/app.service.ts', "return 'Hello", "throw 'Hello"], shown: JUDGED },
  },
  next: {
    // The build would download the fonts.
    generate: `npx --yes create-next-app project --yes --use-npm --disable-git && cd project
      sed -i 's|import .*next/font/google.*|const Geist = (_: object) => ({ variable: "" }), Geist_Mono = Geist|' app/layout.tsx
      echo ${PNG} | base64 --decode > public/photo.png`,
    build: 'npm run build',
    command: 'npm start',
    text: ['app/page.tsx', 'To get started'],
    bad: { shown: 'Could not find a production build' },
    // Next.js opens its port before it reads this file.
    broken: ['next.config.js', "require('billing')\n"],
  },
} satisfies Record<string, Program>

export type Name = keyof typeof PROGRAMS

/** Returns a folder with a project for each version. It is made once, with the npm registry, and kept for later runs. */
export function prepareProgram(name: Name): string {
  const program: Program = PROGRAMS[name]
  const hash = createHash('sha256').update(JSON.stringify(program)).digest('hex').slice(0, 8)
  const folder = join(tmpdir(), `aries-program-${name}-${hash}`)
  if (existsSync(folder)) return folder
  const draft = mkdtempSync(`${folder}-`)
  try {
    makeVersions(program, draft)
    renameSync(draft, folder)
  } finally {
    rmSync(draft, { recursive: true, force: true })
  }
  return folder
}

function makeVersions(program: Program, folder: string): void {
  const { generate, files = {}, build, text, bad, broken } = program
  const env = { ...inheritedEnv(), NEXT_TELEMETRY_DISABLED: '1' }
  const shell = (line: string, cwd: string) => execFileSync('sh', ['-ec', line], { cwd, env })
  shell(generate, folder)
  writeFiles(join(folder, 'project'), files)
  const naming = (version: Version): Edit => [...text, `${text[1]} ${version}`]
  const edits = { one: naming('one'), two: naming('two'), bad: bad.edit }
  for (const [version, edit] of Object.entries(edits)) {
    shell(`cp --archive --link project ${version}`, folder)
    if (edit === undefined) continue
    const [file, from, to] = edit
    const path = join(folder, version, file)
    const before = readFileSync(path, 'utf8')
    if (!before.includes(from)) throw new Error(`${file} lacks ${from}`)
    // The versions share their files.
    rmSync(path)
    writeFileSync(path, before.replace(from, to))
    if (build) shell(build, join(folder, version))
  }
  if (broken === undefined) return
  shell(`cp --archive --link two broken && rm --force broken/${broken[0]}`, folder)
  writeFiles(join(folder, 'broken'), { [broken[0]]: broken[1] })
}

/** Adds the files of a version to a project. */
export function copyVersion(name: Name, version: Version, project: string): void {
  const from = `${join(prepareProgram(name), version)}/.`
  execFileSync('cp', ['--archive', '--link', '--remove-destination', from, project])
}
