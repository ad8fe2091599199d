import { CONFIG, MAP } from '../../helpers/config-folder.ts'

/** What is wrong → which line of the message must say so. */
export const REFUSED: readonly {
  name: string
  config?: string
  map?: string
  says: readonly (RegExp | string)[]
}[] = [
  {
    name: 'an unknown key deeper down',
    config: `${CONFIG}front:\n  headBytesMax: 4096\n  shrads: 2\n`,
    says: [/aries\.yaml:10:3: front\.shrads: is not a known key; did you mean `shards`\?/],
  },
  {
    name: 'an unknown key that is like none',
    config: `${CONFIG}log: { colour: blue }\n`,
    says: [/aries\.yaml:8:8: log\.colour: is not a known key; known are `level`/],
  },
  {
    name: 'an unknown key that is like none of a large section',
    config: `${CONFIG}front: { proxies: [10.0.0.1] }\n`,
    says: [
      /front\.proxies: is not a known key; the most similar are `trustedProxies`, `\w+`, `\w+`; docs\/reference\/config\.md lists all keys under `front`/,
    ],
  },
  {
    name: 'a check of a listener that would ignore some of its settings',
    config: CONFIG.replace(
      'listeners:\n',
      "listeners:\n  - { tcp: 127.0.0.1:1, upstreams: ['tcp://h:1'], health: { path: /, expectText: ok } }\n",
    ),
    says: [/health\.expectText: is for checks of the kind `tcp`, and this one is `http`/],
  },
  {
    name: 'a PROXY header of two kinds, and by a forwarder that sends none',
    config: `${CONFIG}  - { path: /a, upstreams: [{ url: http://h:1, sendProxyProtocol: v1 }] }
  - path: /b
    forwarder: http-proxy
    upstreams: [{ url: http://h:1, sendProxyProtocol: v2 }]
`,
    says: [
      /routes\[4\]\.sendProxyProtocol: differs from that of http:\/\/h:1 in routes\[3\]/,
      /routes\[4\]\.upstreams\[0\]\.sendProxyProtocol: cannot be used with `forwarder: http-proxy`/,
    ],
  },
  {
    name: 'headers of files that have a folder, and an ending with its dot',
    config: `${CONFIG}  - path: /a/*
    files: .
    extensions: [.html]
    fileHeaders: { 'assets/*.js': {}, '*.js': { Content-Length: '1' } }
`,
    says: [
      /routes\[3\]\.extensions\[0\]: must be an ending without its dot, such as `html`/,
      /routes\[3\]\.fileHeaders\.assets\/\*\.js: must be the name of a file without its folder/,
      /routes\[3\]\.fileHeaders\.\*\.js\.Content-Length: can only be set by the front/,
    ],
  },
  {
    name: 'several providers of tokens without their issuers, and a choice without a login',
    config: `${CONFIG}  - path: /a
    redirect: /b
    satisfy: any
    allow: [10.0.0.1]
  - path: /c
    redirect: /b
    auth: { jwt: [{ jwks: 'https://a' }, { jwks: 'https://b', issuer: b }] }
`,
    says: [
      /routes\[3\]\.satisfy: needs `auth`, and `allow` or `deny`/,
      /routes\[4\]\.auth\.jwt\[0\]\.issuer: is required with several providers/,
    ],
  },
  {
    name: 'gRPC-Web for a server of HTTP/1',
    config: `${CONFIG}  - { path: /a, upstreams: [http://h:1], grpcWeb: true }\n`,
    says: [/upstreams\[0\]: must be `h2:\/\/…` or `h2c:\/\/…` with `grpcWeb`/],
  },
  {
    name: 'a wrong key below one of several kinds of TCP listeners',
    config: CONFIG.replace(
      'listeners:\n',
      'listeners:\n  - { tcp: 127.0.0.1:1, sni: [{ host: a.example, upstreams: [tcp://h:1] }] }\n',
    ),
    says: [/listeners\[0\]\.sni\[0\]\.names: is missing/],
  },
  {
    name: 'TLS without a certificate, or for names that cannot have one by ACME',
    config: CONFIG.replace(
      'listeners:\n',
      `listeners:
  - { http: 127.0.0.1:18443, tls: { minVersion: TLSv1.3 } }
  - http: 127.0.0.1:18444
    tls: { acme: { domains: ['*.a.example', a.example:443, 10.0.0.1], directory: 'http://ca' } }
`,
    ),
    says: [
      /listeners\[0\]\.tls: needs `certificates` or `acme`/,
      /listeners\[1\]\.tls\.acme\.domains\[0\]: must not have a `\*`/,
      /listeners\[1\]\.tls\.acme\.domains\[1\]: must be a name without a port/,
      /listeners\[1\]\.tls\.acme\.domains\[2\]: must be a name without a port/,
      /listeners\[1\]\.tls\.acme\.directory: must be an https:\/\/ URL/,
    ],
  },
  {
    name: 'upstreams that cannot be as they are written',
    config: `${CONFIG}  - path: /a
    upstreams:
      - { url: [http://h:1, http://h:1/x], weight: 0 }
      - { url: HTTP://H:1/, weight: 0 }
    sticky: { cookie: srv, sameSite: none, secure: never }
`,
    says: [
      /routes\[3\]\.upstreams\[0\]\.url\[1\]: must be `http:\/\/host:port`/,
      /routes\[3\]\.upstreams\[1\]\.url: is in the list twice/,
      /routes\[3\]\.upstreams: needs an entry whose weight is not 0/,
      /routes\[3\]\.sticky\.secure: must not be `never`/,
    ],
  },
  {
    name: 'SRV records with a port',
    config: `${CONFIG}  - { path: /a, upstreams: ['http://_http._tcp.shop.test:80'] }\n`,
    says: [/routes\[3\]\.upstreams\[0\]: must be .*; write `http:\/\/_http\._tcp\.shop\.test`/],
  },
  {
    name: 'addresses and origins that no client has',
    config: `${CONFIG}  - path: /a
    upstreams: [http://h:1]
    allow: [10.0.0.0/33]
    cors: { origins: ['https://App.example:443/x', '*'], credentials: true }
  - { path: /b, upstreams: [http://h:1], cors: { origins: ['*'], credentials: true } }
`,
    says: [
      /routes\[3\]\.allow\[0\]: must be an address or a subnet/,
      /routes\[3\]\.cors\.origins\[0\]: must be an origin .*write `https:\/\/app\.example`/,
      /routes\[3\]\.cors\.credentials: cannot be used with the origin `\*`/,
      /routes\[4\]\.cors\.credentials: cannot be used with the origin `\*`/,
    ],
  },
  {
    name: 'logins that nobody could use, without the passwords',
    config: `${CONFIG}  - path: /a
    upstreams: [http://h:1]
    auth: { basic: { users: { 'a:b': '', ann: hunter2 }, userHeader: X-Forwarded-For } }
  - path: /b
    upstreams: [http://h:1]
    auth: { forward: { url: 'http://ann:hunter2@h/', headers: [Cookie] } }
  - path: /c
    upstreams: [http://h:1]
    auth: { basic: { users: {} } }
`,
    says: [
      /routes\[3\]\.auth\.basic\.users\.a:b: is not a valid user name/,
      /^(?!.*hunter2).*routes\[3\]\.auth\.basic\.users\.ann: must be a hash from `aries hash-password`/s,
      /routes\[3\]\.auth\.basic\.userHeader: can only be set by the front/,
      /^(?!.*hunter2).*routes\[4\]\.auth\.forward\.url: must not contain a user or password/s,
      /routes\[4\]\.auth\.forward\.headers\[0\]: can only be set by the front/,
      /routes\[5\]\.auth\.basic\.users: needs a user/,
    ],
  },
  {
    name: 'files that no request can name, and pages for no error',
    config: `${CONFIG}  - { path: /a, files: ./public }
  - { path: /b/*, files: ./public, index: ../x, fallback: a/.env }
  - { path: /c, upstreams: [http://h:1], errorPages: { 200: ./x.html } }
`,
    says: [
      /routes\[3\]\.path: must end with `\/\*`/,
      /routes\[4\]\.index: must be the name of a file/,
      /routes\[4\]\.fallback: must be the name of a file/,
      /routes\[5\]\.errorPages\.200: is not an error status/,
    ],
  },
  {
    name: 'an unknown key of an upstream',
    config: `${CONFIG}  - { path: /a, upstreams: [{ url: http://h:1, wieght: 2 }] }\n`,
    says: [/routes\[3\]\.upstreams\[0\]\.wieght: .*did you mean `weight`/],
  },
  {
    name: 'what a route cannot have at once',
    config: `${CONFIG}  - path: /a/:id
    upstreams: [http://h:1]
    sticky: { by: path }
    hedge: {}
    rewrite: /:name/*
    mirror: { upstreams: [tcp://h:1] }
    health: { path: /b }
  - { path: /b, upstreams: [http://h:1], health: { path: /c } }
`,
    says: [
      /routes\[3\]\.hedge: cannot be used with `sticky`/,
      /routes\[3\]\.rewrite: has `:name`, which the path does not have/,
      /routes\[3\]\.rewrite: has `\*`, which the path does not have/,
      /routes\[3\]\.mirror\.upstreams\[0\]: must be `http:\/\/host:port`/,
      /routes\[4\]\.health: differs from that of http:\/\/h:1 in routes\[3\]; all routes must use the same/,
    ],
  },
  {
    name: "edits of headers that are the front's, and variables that are none",
    config: `${CONFIG}  - path: /a
    upstreams: [http://h:1]
    requestHeaders: { set: { Content-Length: '1' }, add: { X-A: '{colour}' } }
    rateLimits: [{ by: colour, requests: 1 }]
`,
    says: [
      /requestHeaders\.set\.Content-Length: can only be set by the front/,
      /requestHeaders\.add\.X-A: has a `\{` that does not start a variable/,
      /rateLimits\[0\]\.by: must be `address`, `route`/,
    ],
  },
  {
    name: 'stickiness by what no request has',
    config: `${CONFIG}  - { path: /a, upstreams: [http://h:1], sticky: { by: colour } }\n`,
    says: [/routes\[3\]\.sticky\.by: must be `address`/],
  },
  {
    name: 'options of a class that no route has, with the one that was meant',
    config: `${CONFIG}classes:\n  countre: { queueMax: 1 }\n`,
    says: [
      /aries\.yaml:9:3: classes\.countre: is not a worker class of a route; did you mean `counter`\?/,
    ],
  },
  {
    name: 'options of a task as if it were a class',
    config: `${CONFIG}classes: { hello: {} }\n`,
    says: [/aries\.yaml:8:12: classes\.hello: is not a worker class .*; there are `counter`/],
  },
  {
    name: 'a class without options',
    config: `${CONFIG}classes: { counter: }\n`,
    says: [/classes\.counter: expected keys and values, found nothing/],
  },
  {
    name: 'a standby of workers that have a process each: nothing could follow them there',
    config: `${CONFIG}classes: { counter: { isolation: process, standby: 1 } }\n`,
    says: [/classes\.counter\.standby: cannot be used with `isolation: process`/],
  },
  {
    name: 'an application that stops first, but shares its process',
    config: `${CONFIG}classes: { counter: { lifecycle: stop-first } }\n`,
    says: [/classes\.counter\.lifecycle: needs `isolation: process`/],
  },
  {
    name: 'an application that stops first, and sleeps',
    config: `${CONFIG}classes: { counter: { isolation: process, lifecycle: stop-first, sleepAfterMs: 1m } }\n`,
    says: [/classes\.counter\.sleepAfterMs: cannot be used with `lifecycle: stop-first`/],
  },
  {
    name: 'a retired lifecycle',
    config: `${CONFIG}classes: { counter: { lifecycle: embedded } }\n`,
    says: [/classes\.counter\.lifecycle: `embedded` is retired, .*remove the setting/],
  },
  {
    name: 'a class pinned to a node that the map does not have',
    config: `${CONFIG}classes: { counter: { pin: n9 } }\n`,
    says: [
      /aries\.yaml:8:\d+: classes\.counter\.pin: n9 is not a node of the cluster file; .*`n1`/,
    ],
  },
  {
    name: 'near what is not there',
    config: `${CONFIG}resources: { disk: [n1, n8] }\nclasses: { counter: { near: { resource: dsik } } }\n`,
    says: [
      /resources\.disk\[1\]: n8 is not a node of the cluster file/,
      /classes\.counter\.near\.resource: is not under `resources`; did you mean `disk`\?/,
    ],
  },
  {
    name: 'near a class that no route has',
    config: `${CONFIG}classes: { counter: { near: { class: rooms } } }\n`,
    says: [/classes\.counter\.near\.class: is not a worker class of a route; there are `counter`/],
  },
  {
    name: 'near itself',
    config: `${CONFIG}classes: { counter: { near: { class: counter } } }\n`,
    says: [/classes\.counter\.near\.class: is the class itself/],
  },
  {
    name: 'near a worker that is none',
    config: `${CONFIG}classes: { counter: { near: { worker: counter } } }\n`,
    says: [/classes\.counter\.near\.worker: must be <class>\/<key>/],
  },
  {
    name: 'a fraction where a whole number belongs',
    map: MAP.replace('epoch: 1', 'epoch: 1.5'),
    says: [/cluster\.yaml:2:8: epoch: expected a whole number, found a fraction/],
  },
  {
    name: 'a number out of range',
    map: MAP.replace('17201', '70000'),
    says: [/cluster\.yaml:4:53: nodes\[0\]\.data: expected at most 65535/],
  },
  {
    name: 'a missing key',
    map: MAP.replace(', admin: 17302', ''),
    says: [/cluster\.yaml:5:5: nodes\[1\]\.admin: is missing/],
  },
  {
    name: 'an empty value',
    config: CONFIG.replace('store: sqlite:../data/aries.db', 'store:'),
    says: [/aries\.yaml:1:\d+: store: expected text, found nothing/],
  },
  {
    name: 'an option that is none',
    config: CONFIG.replace('19001] }', '19001], forwarder: nginx }'),
    says: [/aries\.yaml:7:\d+: routes\[2\]\.forwarder: expected one of `aries`, `http-proxy`/],
  },
  {
    name: 'a route that goes nowhere',
    config: `${CONFIG}  - { path: /x }\n`,
    says: [/aries\.yaml:8:5: routes\[3\]: needs one of `task`, `worker`, `upstreams`/],
  },
  {
    name: 'a route that goes to two places',
    config: `${CONFIG}  - { path: /x, task: a.ts, worker: b.ts }\n`,
    says: [/routes\[3\]: has `task` and `worker`; only one of them is allowed/],
  },
  {
    name: 'a route with a misspelt kind',
    config: `${CONFIG}  - { path: /x, taks: ../workers/hello.ts }\n`,
    says: [/aries\.yaml:8:17: routes\[3\]\.taks: is not a known key; did you mean `task`\?$/],
  },
  {
    name: 'a key that belongs to another kind of route',
    config: `${CONFIG}  - { path: /x, task: ../workers/hello.ts, forwarder: aries }\n`,
    says: [/routes\[3\]\.forwarder: cannot be used with `task`/],
  },
  {
    name: 'numbers that are too large for a number',
    config: `${CONFIG}balance: { queueMax: 1${'0'.repeat(20)} }\nhost: { bodyBytesMax: 1${'0'.repeat(20)} }\n`,
    says: [/balance\.queueMax: expected at most 9007199254740991/, /host\.bodyBytesMax: expected/],
  },
  {
    name: 'an empty section for the routes',
    config: CONFIG.replace(/(?<=routes:)[\s\S]*/, '\n'),
    says: [/routes: expected a list, found nothing/],
  },
  {
    name: 'a listener for HTTP without a route',
    config: CONFIG.replace(/routes:[\s\S]*/, ''),
    says: [/routes: needs at least one route, because a listener accepts HTTP/],
  },
  {
    name: 'a path without its slash',
    config: CONFIG.replace('/hello,', 'hello,'),
    says: [/aries\.yaml:5:13: routes\[0\]\.path: must begin with `\/`/],
  },
  {
    name: 'a worker without :key',
    config: CONFIG.replace('/counter/:key', '/counter/:name'),
    says: [/aries\.yaml:6:13: routes\[1\]\.path: needs exactly one segment `:key`/],
  },
  {
    name: 'a key in the path and beside it',
    config: `${CONFIG}  - { path: /x/:key, worker: ../workers/counter.ts, key: a }\n`,
    says: [
      /routes\[\d\]\.path: has a segment `:key`, but `key` of the route also sets the worker key/,
    ],
  },
  {
    name: 'a key with what the path has not, or what is spelled as elsewhere',
    config: `${CONFIG}  - { path: '/a/:id', worker: ../workers/counter.ts, key: ':ic' }
  - { path: '/b/:id', worker: ../workers/counter.ts, key: 'b-{id}' }
  - { path: '/c/:id', worker: ../workers/counter.ts, key: 'room:main' }
  - { path: '/d/:id', worker: ../workers/counter.ts, key: '*' }
  - { path: '/e/:id/:b', worker: ../workers/counter.ts, key: ':id:b' }
  - { path: '/f/:id', worker: ../workers/counter.ts, key: '<id>' }
  - { path: '/g', worker: ../workers/counter.ts, key: ':id' }
  - { path: '/h/*', worker: ../workers/counter.ts, key: $1 }
`,
    says: [
      /routes\[3\]\.key: has `:ic`, which the path does not have; did you mean `:id`\?/,
      /routes\[4\]\.key: has `\{id\}`; write `:id`/,
      /routes\[5\]\.key: has `:main`, which the path does not have; to use it as text, write `\\:main`/,
      /routes\[6\]\.key: has `\*`, which the path does not have/,
      /routes\[7\]\.key: needs text between `:id` and `:b`/,
      /routes\[8\]\.key: has `<id>`; write `:id`/,
      /routes\[9\]\.key: has `:id`, which the path does not have/,
      /routes\[10\]\.key: has `\$1`; write `\*`/,
    ],
  },
  {
    name: 'a part of the path where none is filled in',
    config: `${CONFIG}  - { path: '/a/{id}', task: ../workers/hello.ts }
  - { path: '/b/:id', upstreams: [http://h:1], requestHeaders: { set: { X-Id: ':id' } } }
  - { path: '/c/:id', upstreams: [http://h:1], rewrite: '/{id}', sticky: { cookie: a, path: '/c/:id' } }
  - { path: '/d/:id', respond: { status: 302, headers: { Location: '/e/:id' } } }
`,
    says: [
      /routes\[3\]\.path: has `\{id\}`; write `:id`/,
      /routes\[4\]\.requestHeaders\.set\.X-Id: has `:id`, but placeholders are not replaced here/,
      /routes\[5\]\.rewrite: has `\{id\}`; write `:id`/,
      /routes\[5\]\.sticky\.path: has `:id`, but placeholders are not replaced here/,
      /routes\[6\]\.respond\.headers\.Location: has `:id`, but placeholders are not replaced here/,
    ],
  },
  {
    name: 'a variable where a part of the path is meant',
    config: `${CONFIG}  - { path: '/f/:id', worker: ../workers/counter.ts, key: '\${id}' }\n`,
    says: [/the environment variable id is not set; .*; write `:id` for the segment/],
  },
  {
    name: 'a key of a listener that would be the same for all',
    config: CONFIG.replace(
      'http: 127.0.0.1:18080',
      "tcp: 127.0.0.1:1, worker: ../workers/counter.ts, key: 'c :ip'",
    ),
    says: [/listeners\[0\]\.key: has `:ip`; a listener has `:address` and `:port`/],
  },
  {
    name: 'times and sizes that are none, or out of range',
    config: `${CONFIG}front: { idleTimeoutMs: '1:30', headTimeoutMs: 2d, bodyBytesMax: 10M, headBytesMax: 2MiB }\n`,
    says: [
      /front\.idleTimeoutMs: expected a number of milliseconds, or a time as in `30s` or `1h30m`/,
      /front\.headTimeoutMs: expected at most 86400000 \(1d\), found 172800000 \(2d\)/,
      /front\.bodyBytesMax: expected a number of bytes, or a size as in `10MB` or `10MiB`/,
      /front\.headBytesMax: expected at most 1048576 \(1MiB\), found 2097152 \(2MiB\)/,
    ],
  },
  {
    name: 'hosts that no request asks for, with the right spelling',
    config: `${CONFIG}  - { path: /a, host: 'a.example:8080', respond: {} }
  - { path: /b, host: 'https://b.example/', respond: {} }
  - { path: /c, host: .c.example, respond: {} }
  - { path: /d, host: '::1', respond: {} }
  - { path: /e, host: 'https://münchen.example', respond: {} }
front: { trustedProxies: [localhost] }
`,
    says: [
      /routes\[3\]\.host: must be a host without a port, .*; write `a\.example`/,
      /routes\[4\]\.host: .*; write `b\.example`/,
      /routes\[5\]\.host: .*; write `\*\.c\.example`/,
      /routes\[6\]\.host: .*; write `\[::1\]`/,
      /routes\[7\]\.host: .*; write `xn--mnchen-3ya\.example`/,
      /front\.trustedProxies\[0\]: is a host name; write `127\.0\.0\.1` and `::1`/,
    ],
  },
  {
    name: 'a bare port, which says not who may reach it',
    config: CONFIG.replace('127.0.0.1:18080', '8080'),
    says: [/listeners\[0\]\.http: .*; write `127\.0\.0\.1:8080` .*, `0\.0\.0\.0:8080` for every/],
  },
  {
    name: 'upstreams that are nearly right',
    config: `${CONFIG}  - { path: /a, upstreams: [3000, 'localhost:3000', 'ws://a:1', 'http://u:secret@b:1/x'] }\n`,
    says: [
      /upstreams\[0\]: .*; write `http:\/\/127\.0\.0\.1:3000`/,
      /upstreams\[1\]: .*; write `http:\/\/localhost:3000`/,
      /upstreams\[2\]: .*; write `http:\/\/a:1`/,
      /upstreams\[3\]: .*; write `http:\/\/b:1`/,
    ],
  },
  {
    name: 'a member whose host has a port',
    map: MAP.replace('id: n1, host: 127.0.0.1', "id: n1, host: '127.0.0.1:17101'"),
    says: [/nodes\[0\]\.host: must be an address without a port; write `127\.0\.0\.1`/],
  },
  {
    name: 'a worker with :key twice',
    config: CONFIG.replace('/counter/:key', '/counter/:key/:key'),
    says: [/routes\[1\]\.path: uses a name twice/, /needs exactly one segment `:key`/],
  },
  {
    name: 'a star in the middle, an empty segment, a stray colon',
    config: CONFIG.replace('/legacy/*', '/legacy/*/x//a:b'),
    says: [/only the last segment may be `\*`/, /has an empty segment/, /`a:b` is not text/],
  },
  {
    name: 'a route that is never reached',
    config: `${CONFIG}  - { path: /counter/:name, task: ../workers/hello.ts }\n`,
    says: [/routes\[3\]\.path: is never reached: routes\[1\] matches the same requests/],
  },
  {
    name: 'a redirect that leads where the client says, or takes what the path has not',
    config: `${CONFIG}  - { path: /a/:b, redirect: 'https://:b/' }\n  - { path: /c/:d, redirect: '/:e/*' }\n  - { path: /f, redirect: 'https://{host}/*?g' }\n`,
    says: [
      /routes\[3\]\.redirect: must be a path, or an http or https URL with a literal host/,
      /routes\[4\]\.redirect: has `:e`, which the path does not have/,
      /routes\[4\]\.redirect: has `\*`, which the path does not have/,
      /routes\[5\]\.redirect: has `\*`, which the path does not have/,
      /routes\[5\]\.redirect: has `\{host\}`, which requires `host` on the route/,
    ],
  },
  {
    name: 'an answer that would break its head',
    config: `${CONFIG}  - { path: /x, respond: { headers: { Content-Length: '1', A: "b\\r\\nC: d" } } }\n`,
    says: [/can only be set by the front/, /is not a valid header value/],
  },
  {
    name: 'a path that begins at the folder of the project',
    config: CONFIG.replace('../workers/hello.ts', './workers/hello.ts'),
    says: [
      /routes\[0\]\.task: there is no file .*config\/workers\/hello\.ts; paths begin .*: write `\.\.\/workers\/hello\.ts`/,
    ],
  },
  {
    name: 'a module that is not there',
    config: CONFIG.replace('hello.ts', 'hallo.ts'),
    says: [/aries\.yaml:5:27: routes\[0\]\.task: there is no file .*workers\/hallo\.ts/],
  },
  {
    name: 'a module that is a folder',
    config: CONFIG.replace('../workers/hello.ts', '../workers'),
    says: [/routes\[0\]\.task: .*workers is not a file/],
  },
  {
    name: 'one module as task and worker',
    config: `${CONFIG}  - { path: /x, task: ../workers/counter.ts }\n`,
    says: [/routes\[3\]\.task: a module must be either a task or a worker class/],
  },
  {
    name: 'an upstream with a path',
    config: CONFIG.replace('http://127.0.0.1:19001', 'http://127.0.0.1:19001/x'),
    says: [/routes\[2\]\.upstreams\[0\]: must be `http:\/\/host:port`, without a path/],
  },
  {
    name: 'a listener without a port',
    config: CONFIG.replace('127.0.0.1:18080', '127.0.0.1'),
    says: [/aries\.yaml:3:13: listeners\[0\]\.http: must be host:port/],
  },
  {
    name: 'a TCP listener with an HTTP upstream',
    config: CONFIG.replace(
      'http: 127.0.0.1:18080',
      'tcp: 127.0.0.1:18080, upstreams: [http://a:1]',
    ),
    says: [/listeners\[0\]\.upstreams\[0\]: must be `tcp:\/\/host:port`/],
  },
  {
    name: 'a TCP listener whose servers have no weight',
    config: CONFIG.replace(
      'http: 127.0.0.1:18080',
      'tcp: 127.0.0.1:18080, upstreams: [{ url: [tcp://a:1, a:2], weight: 0 }]',
    ),
    says: [
      /listeners\[0\]\.upstreams\[0\]\.url\[1\]: must be `tcp:\/\/host:port`/,
      /listeners\[0\]\.upstreams: needs an entry whose weight is not 0/,
    ],
  },
  {
    name: 'a store that is none',
    config: CONFIG.replace('sqlite:../data/aries.db', 'mysql://x'),
    says: [/aries\.yaml:1:8: store: must be `sqlite:<file>` or `postgres:/],
  },
  {
    name: 'a store in memory',
    config: CONFIG.replace('sqlite:../data/aries.db', "'sqlite::memory:'"),
    says: [/store: must be a file, because every process/],
  },
  {
    name: 'two members of one name',
    map: MAP.replace('id: n2', 'id: f1'),
    says: [/fronts\[0\]\.id: another member already has the id f1/],
  },
  {
    name: 'a port given away twice',
    map: MAP.replace('17302', '17201'),
    says: [
      /cluster\.yaml:5:\d+: nodes\[1\]\.admin: TCP port 17201 is already used by the data port of n1/,
    ],
  },
  {
    name: 'a port of a listener given away again',
    map: MAP.replace('admin: 17300', 'admin: 18080'),
    says: [/fronts\[0\]\.admin: TCP port 18080 is already used by the http listener/],
  },
  {
    name: 'SQLite on several machines, with the way out',
    config: `${CONFIG}key: abcdefghijklmnopqrstuvwxyz\n`,
    map: MAP.replace('127.0.0.1', '10.0.0.1').replaceAll('127.0.0.1', '10.0.0.2'),
    says: [/aries\.yaml:1:8: store: SQLite works on one machine only.*10\.0\.0\.1.*use PostgreSQL/],
  },
  {
    name: 'an address of others without a key, with the way out',
    map: MAP.replaceAll('127.0.0.1', '10.0.0.1'),
    says: [
      /aries\.yaml:\d+:\d+: key: the cluster file binds 10\.0\.0\.1, .* no key is set; set one/,
    ],
  },
  {
    name: 'loopback among other machines',
    config: `${CONFIG.replace('sqlite:../data/aries.db', 'postgres://db/a')}key: abcdefghijklmnopqrst\n`,
    map: MAP.replaceAll('127.0.0.1', '10.0.0.1').replace(
      '{ id: n2, host: 10.0.0.1',
      '{ id: n2, host: 127.0.0.1',
    ),
    says: [/nodes\[1\]\.host: 127\.0\.0\.1 cannot be reached from the machine of n1/],
  },
  {
    name: 'a host that is every address',
    map: MAP.replace('127.0.0.1', '0.0.0.0'),
    config: `${CONFIG.replace('sqlite:../data/aries.db', 'postgres://db/a')}key: abcdefghijklmnopqrst\n`,
    says: [/nodes\[0\]\.host: other members cannot reach 0\.0\.0\.0/],
  },
  {
    name: 'schedules that can never ring',
    config: `${CONFIG}schedules:
  a: { worker: ../workers/counter.ts, key: a, cron: 61 * * * * }
  b: { worker: ../workers/counter.ts, key: a, cron: 0 0 31 2 * }
  c: { worker: ../workers/counter.ts, key: a, cron: 0 3 * * *, timeZone: Europe/Atlantis }
  d: { worker: ../workers/counter.ts, key: a }
  e: { worker: ../workers/counter.ts, key: a, everyMs: 5m, timeZone: Europe/Berlin }
  f: { worker: ../workers/report.ts, key: a, everyMs: 5m }
  g: { worker: ../workers/hello.ts, key: a, everyMs: 5m }
`,
    says: [
      /aries\.yaml:9:53: schedules\.a\.cron: "61 \* \* \* \*" is not a cron expression: Invalid value for minute: 61/,
      /schedules\.b\.cron: never matches/,
      /schedules\.c\.timeZone: is not a time zone; an example is `Europe\/Berlin`/,
      /schedules\.d: needs either `everyMs` or `cron`/,
      /schedules\.e\.timeZone: is only allowed with `cron`/,
      /schedules\.f\.worker: there is no file .*workers\/report\.ts/,
      /schedules\.g\.worker: a module must be either a task or a worker class/,
    ],
  },
  {
    name: 'a variable that is not set',
    config: `${CONFIG}key: \${NOWHERE}\n`,
    says: [
      /aries\.yaml:8:6: the environment variable NOWHERE is not set; set it, or write `\$\{NOWHERE:-default\}`/,
    ],
  },
  {
    name: 'a key twice',
    config: `${CONFIG}store: sqlite:x\n`,
    says: [/aries\.yaml:8:1: `store` is there twice/],
  },
  {
    name: 'an alias without an anchor',
    config: `${CONFIG}key: *nobody\n`,
    says: [/aries\.yaml:8:6: there is no such anchor/],
  },
  {
    name: 'problems of both files',
    config: CONFIG.replace('hello.ts', 'hallo.ts').replace('18080', '0'),
    map: MAP.replace('epoch: 1', 'epoch: 0').replace('id: n2', 'id: n1'),
    says: [
      /^4 problems\n.*aries\.yaml:3.*\n.*aries\.yaml:5.*\n.*cluster\.yaml:2.*\n.*cluster\.yaml:5/,
      'hallo',
      /epoch: expected at least 1/,
      /id: another member/,
    ],
  },
  {
    name: 'virtual addresses that no front can hold',
    map: `${MAP}virtualAddresses:
  - 10.0.0.1/24
  - 127.0.0.1
  - 224.0.0.18
  - fd00::1
  - fd00:0::1
  - { address: 10.0.0.2, interface: eth0, command: [move] }
  - { address: 10.0.0.3, timeoutMs: 1s }
`,
    says: [
      /virtualAddresses\[0\]: must be an IP address without a prefix length/,
      /virtualAddresses\[1\]: 127\.0\.0\.1 is the address of n1/,
      /virtualAddresses\[2\]: 224\.0\.0\.18 is no address at which clients can reach a machine/,
      /virtualAddresses\[4\]: fd00::1 is in the list twice/,
      /virtualAddresses\[5\]\.interface: has no effect with `command`/,
      /virtualAddresses\[6\]\.timeoutMs: is the time limit of `command`, which is not set/,
    ],
  },
  {
    name: 'fronts that share an address and a machine, and a port that is taken',
    map: `${MAP}  - { id: f2, host: 127.0.0.1, gossip: 17110, admin: 17310, addressPort: 17201 }
virtualAddresses: [10.0.0.100]
`,
    says: [
      /fronts\[1\]\.host: with virtualAddresses each front needs a machine of its own/,
      /fronts\[1\]\.addressPort: .*17201/,
    ],
  },
  {
    name: 'modules without a node',
    map: MAP.replace(/nodes:.*(?=fronts:)/s, ''),
    says: [/routes\[0\]\.task: needs a node, and .*cluster\.yaml has none/],
  },
  {
    name: 'aliases that multiply',
    config: [
      'a: &a [x]',
      ...['ba', 'cb', 'dc', 'ed', 'fe', 'gf'].map(
        ([name, before]) => `${name}: &${name} [${`*${before}, `.repeat(9)}x]`,
      ),
    ].join('\n'),
    says: [/aliases expand/],
  },
]
