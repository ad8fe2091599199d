import t from 'tap'
import { bundledFiles } from '../../src/releases/machine/bundled-files.ts'

type Files = Record<string, string>

const keptOf = (files: Files, folder = 'dist'): string[] =>
  bundledFiles(Object.keys(files), [folder], (path) => files[path]!)
const empty = (...paths: string[]): Files => Object.fromEntries(paths.map((path) => [path, '']))
const PAGE = { 'dist/index.html': '<script src="/index-B4f1aZ0c.js"></script>' }

/** All files of `bundled` are kept, and none of `others`. */
const BUILDS: Record<string, { bundled: Files; others: Files; folder?: string }> = {
  Vite: {
    others: { ...PAGE, ...empty('dist/c-Dk29xQ7b.js.map', 'dist/stale-Zz00aZ0c.js') },
    bundled: {
      'dist/index-B4f1aZ0c.js': 'm.f=["chart-abcdefgh.css"];import(`./chart-abcdefgh.js`)',
      'dist/chart-abcdefgh.js': '"/h%C3%A9-CLDdwZDr.png"\n//# sourceMappingURL=c-Dk29xQ7b.js.map',
      'dist/chart-abcdefgh.css': 'src:url(/font-Bx_9-kQz.woff2?v=1)',
      ...empty('dist/hé-CLDdwZDr.png', 'dist/font-Bx_9-kQz.woff2'),
    },
  },
  'an entry whose hash looks like a word, without a page': {
    others: {},
    bundled: { 'dist/index-abcdefgh.js': 'import("./a-Dk29xQ7b.js")', 'dist/a-Dk29xQ7b.js': '' },
  },
  'webpack with an entry that has no hash': {
    others: {
      'views/page.ejs': '<script src="/main.js"></script>',
      'dist/main.js': 'e+"."+{7:"3f2a1b9c",8:"12345678"}[e]+".js";p+"9c3f2a1b9c3f2a1b.png"',
      'dist/9.aaaa1111.js': '',
      'dist/7.3f2a1b9c.js.map': '',
    },
    bundled: empty('dist/7.3f2a1b9c.js', 'dist/8.12345678.js', 'dist/9c3f2a1b9c3f2a1b.png'),
  },
  'webpack with an entry that has no hash, and a page that a server writes': {
    others: { 'dist/main.js': 'e+"."+{7:"3f2a1b9c"}[e]+".js";self.webpackChunkshop' },
    bundled: empty('dist/7.3f2a1b9c.js'),
  },
  'Vite with such an entry': {
    others: { 'dist/app.js': 'import(`./assets/chart-Dk29xQ7b.js`)' },
    bundled: empty('dist/assets/chart-Dk29xQ7b.js'),
  },
  'Rollup with chunks in another folder, or with only a hash as their name': {
    others: PAGE,
    bundled: {
      'dist/index-B4f1aZ0c.js': 'import("./chunks/a-abcdefgh.js");import("./CLDdwZDr.js")',
      'dist/CLDdwZDr.js': '"chunks/b-Dk29xQ7b.css"',
      ...empty('dist/chunks/a-abcdefgh.js', 'dist/chunks/b-Dk29xQ7b.css'),
    },
  },
  'Next.js': {
    folder: '.next/static',
    others: {
      '.next/build-manifest.json': '["static/id/_buildManifest.js"]',
      '.next/server/app/page_client-reference-manifest.js': '"static/%5Bid%5D-3f2a1b9c.js"',
      ...empty('.next/static/serviceAccountKey.json', '.next/static/keys.js'),
    },
    bundled: empty('.next/static/id/_buildManifest.js', '.next/static/[id]-3f2a1b9c.js'),
  },
}

for (const [name, { bundled, others, folder }] of Object.entries(BUILDS)) {
  t.test(`the assets of ${name} are found`, async (t) => {
    t.same(keptOf({ ...bundled, ...others }, folder), Object.keys(bundled).sort())
  })
}

const CHOSEN_NAMES = [
  'serviceAccountKey.json',
  'firebaseConfig.js',
  'settings.js',
  'admin-settings.js',
  'env-prodKeys.js',
  'app-DB_CREDS.js',
  'ApiKeys1.js',
  'auth0Config.js',
  's3Credentials.js',
  'i18nSecrets.json',
  'keys-v2backup.js',
  'env-k8sProd.js',
  'oauth2client.json',
  'config.20260101.js',
  'IMG_2041.jpg',
  'passport-JohnDoe1.jpg',
  'users-Backup26.json',
]
/** Google names the keys of service accounts like this. */
const KEY_FILE = 'shop-adminsdk-3f2a1b9c4d.json'
const RANDOM_NAMES = [KEY_FILE, 'scan-3f2a1b9c4d.jpg']
const ALL_NAMES = [...CHOSEN_NAMES, ...RANDOM_NAMES, 'keys-3f2a1b9c4d.js']

const REFERRERS: Record<string, [path: string, start: string, names: string[]]> = {
  nothing: ['dist/notes.txt', '', ALL_NAMES],
  'the bundle': ['dist/index-B4f1aZ0c.js', '', [...CHOSEN_NAMES, KEY_FILE]],
  'a page': ['dist/about.html', '', [...CHOSEN_NAMES, ...RANDOM_NAMES]],
  'a manifest': ['dist/asset-manifest.json', '', [...CHOSEN_NAMES, ...RANDOM_NAMES]],
  'a script that a person wrote': ['dist/sw.js', '', [...CHOSEN_NAMES, ...RANDOM_NAMES]],
  'a service worker': ['dist/sw.js', 'self.addEventListener("install",f);', ALL_NAMES],
  'a list for a service worker': [
    'dist/precache-manifest.9c3f2a1b.js',
    '__precacheManifest=',
    ALL_NAMES,
  ],
  'a server in the folder': ['dist/server.js', '', ALL_NAMES],
  'the bundle of a server': ['server/index-C7g2bY1d.js', '', ALL_NAMES],
  'a package': ['node_modules/a/index.html', '', ALL_NAMES],
}

for (const [referrer, [path, start, names]] of Object.entries(REFERRERS)) {
  t.test(`a file is no asset only because ${referrer} names it`, async (t) => {
    const files = {
      'dist/index.html': `${PAGE['dist/index.html']}<script src="sw.js"></script>`,
      ...empty('dist/index-B4f1aZ0c.js', ...names.map((name) => `dist/${name}`)),
      [path]: start + JSON.stringify(names.map((name) => `/${name}`)),
    }
    t.same(keptOf(files), ['dist/index-B4f1aZ0c.js'])
  })
}
