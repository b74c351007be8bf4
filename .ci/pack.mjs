/**
 * Bundles the output of tsc into a few files in dist/packed, so that the program starts faster (bin/program.ts).
 * Dependencies are not bundled. Run by `npm run build`, after tsc.
 */
import { build } from 'esbuild'
import { spawnSync } from 'node:child_process'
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
/** The modules that each process loads before it does any work. */
const AT_STARTUP = { 'command-line': ['bin/context.js'], 'daemon-process': ['bin/serving.js'] }
/** The program id, the same as the unbundled code computes. */
const id = await (await import(join(dist, 'lib/util/program.js'))).runningProgram()

/**
 * CommonJS packages that every command or thread loads. They are loaded with require(): for an import, Node first
 * compiles the lexer that detects their exports, once per thread, which takes as long as loading the packages.
 */
const REQUIRED = [
  'sodium-native',
  '@napi-rs/blake-hash',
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
const placed = (added) => ({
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
      return { contents: `${contents}\n${added.get(path) ?? ''}`, loader: 'js' }
    })
  },
})

/**
 * Bundles one entry point, and returns the names of its files. Each file costs Node about a millisecond, and sharing
 * code between entry points would cut it into many more files.
 */
async function bundle(name, module) {
  const { metafile } = await build({
    entryPoints: { [name]: join(dist, module) },
    outdir: out,
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    target: 'node26',
    packages: 'external',
    chunkNames: 'part-[hash]',
    legalComments: 'none',
    banner: {
      js: "import { createRequire as requireFrom } from 'node:module'; const packageOf = requireFrom(import.meta.url);",
    },
    define: { PACKED_PROGRAM: JSON.stringify(id) },
    plugins: [placed(await keptTogether(name, module))],
    metafile: true,
    logLevel: 'warning',
  })
  return Object.keys(metafile.outputs).map((path) => relative(out, resolve(path)))
}

/**
 * esbuild makes one file for each set of lazily loaded modules that share some code. If all of those import the code
 * that is loaded at startup anyway, that code stays in one file. Returns the import to add, for each such module.
 */
async function keptTogether(name, module) {
  if (!(name in AT_STARTUP)) return new Map()
  const options = { bundle: true, format: 'esm', platform: 'node', packages: 'external', write: false, metafile: true }
  const { inputs } = (await build({ ...options, entryPoints: [join(dist, module)] })).metafile
  const lazy = Object.values(inputs)
    .flatMap((input) => input.imports)
    .filter(({ kind, external }) => kind === 'dynamic-import' && !external)
  const atStartup = new Set(AT_STARTUP[name].map((path) => relative('.', join(dist, path))))
  const added = [...atStartup].map((path) => `import ${JSON.stringify(resolve(path))};`).join('')
  for (const path of atStartup) {
    for (const used of inputs[path].imports) {
      if (used.kind === 'import-statement' && !used.external) atStartup.add(used.path)
    }
  }
  const paths = [
    join(dist, module),
    ...lazy.filter(({ path }) => !atStartup.has(path)).map(({ path }) => resolve(path)),
  ]
  return new Map(paths.map((path) => [path, added]))
}

const entries = [
  ['command-line', 'bin/command-line.js'],
  ['daemon-process', 'bin/daemon-process.js'],
  ...[...threads].map(([module, name]) => [name, module]),
]
const made = new Set([
  'id',
  'commit',
  ...(await Promise.all(entries.map(([name, module]) => bundle(name, module)))).flat(),
])
writeFileSync(join(out, 'id'), id)
// For `dfs doctor`. It is empty unless the sources are a clone.
writeFileSync(join(out, 'commit'), spawnSync('git', ['--git-dir=.git', 'rev-parse', '--short', 'HEAD']).stdout ?? '')
for (const name of readdirSync(out)) if (!made.has(name)) rmSync(join(out, name))
