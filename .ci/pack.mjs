/**
 * Bundles the output of tsc into a few files in dist/packed, so that the program starts faster (bin/program.ts).
 * Dependencies are not bundled. Run by `npm run build`, after tsc.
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
/** Each worker thread needs its own entry point. */
const threads = new Map(
  modules
    .filter((name) => /(^|\/|-)worker\.js$/.test(name))
    .map((name) => [name, name.replaceAll('/', '-').replace(/\.js$/, '')]),
)
/** The program id, the same as the unbundled code computes. */
const id = await (await import(join(dist, 'lib/util/program.js'))).runningProgram()

/**
 * CommonJS packages that every command or thread loads. They are loaded with require(): for an import, Node first
 * compiles the lexer that detects their exports, once per thread, which takes as long as loading the packages.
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

/** All bundles are in one folder. This plugin keeps a module's relative URLs working as in its original location. */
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
