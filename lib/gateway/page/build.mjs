/**
 * Bundles the page into dist/lib/gateway/page. The names of its files contain a content hash, so that browsers
 * can cache them.
 */
import { build } from 'esbuild'
import { createHash } from 'node:crypto'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

const here = dirname(fileURLToPath(import.meta.url))
const out = join(here, '../../../dist/lib/gateway/page')
rmSync(out, { recursive: true, force: true })
const { metafile } = await build({
  entryPoints: [join(here, 'main.tsx')],
  outdir: out,
  bundle: true,
  splitting: true,
  format: 'esm',
  minify: true,
  metafile: true,
  logLevel: 'warning',
  target: ['chrome100', 'firefox100', 'safari16'],
  jsx: 'automatic',
  jsxImportSource: 'preact',
  entryNames: '[name]-[hash]',
  chunkNames: 'part-[hash]',
  legalComments: 'none',
})
const files = Object.entries(metafile.outputs)
const [script, { cssBundle }] = files.find(([, { entryPoint }]) => entryPoint?.endsWith('main.tsx'))
const first = (name) => [
  name,
  ...metafile.outputs[name].imports
    .filter(({ kind }) => kind === 'import-statement')
    .flatMap(({ path }) => first(path)),
]
const parts = [...new Set(first(script))]
const icon = addAsset('icon', '.png', readFileSync(join(here, 'icon.png')))
// Its addresses are relative to /page/, so that they also work below the path of a proxy.
const manifest = {
  name: 'dfs',
  start_url: '../',
  scope: '../',
  display: 'standalone',
  background_color: '#fbfbfa',
  theme_color: '#fbfbfa',
  icons: ['any', 'maskable'].map((purpose) => ({ src: icon, sizes: '512x512', type: 'image/png', purpose })),
}
const links = {
  icon,
  'apple-touch-icon': icon,
  manifest: addAsset('app', '.webmanifest', JSON.stringify(manifest)),
}
const html = readFileSync(join(here, 'index.html'), 'utf8')
  .replace(
    '<!-- icons -->',
    Object.entries(links)
      .map(([rel, name]) => `<link rel="${rel}" href="/page/${name}">`)
      .join('\n  '),
  )
  .replace('<!-- styles -->', `<link rel="stylesheet" href="/page/${basename(cssBundle)}">`)
  .replace(
    '<!-- scripts -->',
    parts
      .map((part, i) =>
        i === 0
          ? `<script type="module" src="/page/${basename(part)}"></script>`
          : `<link rel="modulepreload" href="/page/${basename(part)}">`,
      )
      .join('\n  '),
  )
writeFileSync(join(out, 'index.html'), html)
const bytes = [...parts, cssBundle].reduce((sum, name) => sum + metafile.outputs[name].bytes, 0)
const limit = 150_000
if (bytes > limit)
  throw new Error(`the first view of the page takes ${bytes} bytes of scripts and styles; ${limit} are the most`)

/** Returns the name of the new file. */
function addAsset(stem, extension, content) {
  const name = `${stem}-${createHash('sha256').update(content).digest('hex').slice(0, 8)}${extension}`
  writeFileSync(join(out, name), content)
  return name
}
