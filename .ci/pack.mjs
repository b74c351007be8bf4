/**
 * Packs what tsc has compiled into few files, dist/packed, from which the program starts sooner (bin/program.ts). Dependencies stay where they
 * are. Run by `npm run build`, after tsc.
 */
import { build } from 'esbuild'
import { readdirSync, rmSync, writeFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join, relative, resolve } from 'node:path'

const dist = resolve('dist')
const out = join(dist, 'packed')
const modules = ['bin', 'lib', 'mount']
  .flatMap((dir) => readdirSync(join(dist, dir), { recursive: true, encoding: 'utf8' }).map((name) => join(dir, name)))
  .filter((name) => name.endsWith('.js') && !name.startsWith(join('lib', 'gateway', 'page', '/')))
  .sort()
/** Threads are started from files of their own. */
const threads = new Map(
  modules
    .filter((name) => /(^|\/|-)worker\.js$/.test(name))
    .map((name) => [name, name.replaceAll('/', '-').replace(/\.js$/, '')]),
)
/** As whoever runs what was compiled calls it. */
const id = await (await import(join(dist, 'lib/util/program.js'))).runningProgram()

/**
 * Packages that every command or thread loads, in CommonJS. To import them, Node compiles what finds out their names first, anew in
 * each thread: that takes as long as they do.
 */
const REQUIRED = [
  'sodium-native',
  '@napi-rs/blake-hash',
  'better-sqlite3',
  'commander',
  'b4a',
  'noise-handshake',
  'noise-curve-ed',
  'hyperdht',
  'hyperswarm',
  'blind-relay',
]
const imports = new RegExp(`^import (.+) from '(${REQUIRED.join('|')})';$`, 'gm')
const required = (whole, names, name) =>
  `const ${names.replaceAll(' as ', ': ')} = /* @__PURE__ */ packageOf('${name}');`

/** All packed files lie in one folder: a module finds what lies beside it as if it were still where it was compiled. */
const placed = {
  name: 'placed',
  setup({ onLoad }) {
    onLoad({ filter: /\.js$/ }, async ({ path }) => {
      const contents = (await readFile(path, 'utf8'))
        .replace(imports, required)
        .replace(/new URL\('([^']+)', import\.meta\.url\)/g, (whole, to) => {
          const thread = threads.get(relative(dist, join(path, '..', to)))
          return thread === undefined ? whole : `new URL('./${thread}.js', import.meta.u_r_l)`
        })
        .replaceAll('import.meta.url', `new URL(${JSON.stringify(relative(out, path))}, import.meta.url).href`)
        .replaceAll('import.meta.u_r_l', 'import.meta.url')
      return { contents, loader: 'js' }
    })
  },
}

const { metafile } = await build({
  entryPoints: {
    'command-line': join(dist, 'bin/command-line.js'),
    'daemon-process': join(dist, 'bin/daemon-process.js'),
    ...Object.fromEntries([...threads].map(([name, thread]) => [thread, join(dist, name)])),
  },
  outdir: out,
  bundle: true,
  splitting: true,
  format: 'esm',
  platform: 'node',
  target: 'node20',
  packages: 'external',
  chunkNames: 'part-[hash]',
  legalComments: 'none',
  banner: {
    js: "import { createRequire as requireFrom } from 'node:module'; const packageOf = requireFrom(import.meta.url);",
  },
  define: { PACKED_PROGRAM: JSON.stringify(id) },
  plugins: [placed],
  metafile: true,
  logLevel: 'warning',
})
writeFileSync(join(out, 'id'), id)
const made = new Set(['id', ...Object.keys(metafile.outputs).map((path) => relative(out, resolve(path)))])
for (const name of readdirSync(out)) if (!made.has(name)) rmSync(join(out, name))
