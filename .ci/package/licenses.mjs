/** Collects the licenses of dfs and of everything that the packages bundle into one text. */
import { build } from 'esbuild'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { output, PackageError } from './files.mjs'
import { manifestOf } from './modules.mjs'

/** Libraries that are compiled into the binary of an npm package, and that its license file does not mention. */
const COMPILED_IN = {
  'better-sqlite3': 'Includes SQLite, which is in the public domain.',
  'sodium-native': 'Includes libsodium, copyright Frank Denis, under the ISC license.',
  'udx-native': 'Includes libudx, by the same authors, under the Apache License 2.0.',
  '@napi-rs/blake-hash': 'Includes the Rust implementations of BLAKE2 and BLAKE3, and napi-rs.',
}

const LIBVIPS = /\/@img\/sharp-libvips-[^/]+$/

/** `modules`: the folders of the bundled npm packages. */
export async function licenses(modules) {
  const packages = [...new Set([...modules, ...(await pageModules())])]
    .map((dir) => ({ ...manifestOf(dir), text: LIBVIPS.test(dir) ? libvipsNotice(dir) : licenseText(dir) }))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
  return [
    section('dfs', readFileSync('LICENSE', 'utf8')),
    section(`Node.js ${process.versions.node}`, nodeLicense()),
    ...packages.map((one) =>
      section(`${one.name} ${one.version}`, COMPILED_IN[one.name], one.text || declaredLicense(one, packages)),
    ),
  ].join('\n')
}

function section(title, ...paragraphs) {
  const texts = paragraphs.filter(Boolean).map((text) => text.replaceAll('\r', '').trim())
  return `${'='.repeat(79)}\n${title}\n${'='.repeat(79)}\n\n${texts.join('\n\n')}\n`
}

/** The development dependencies whose code is bundled into the web page. */
async function pageModules() {
  const { metafile } = await build({
    entryPoints: ['lib/gateway/page/main.tsx'],
    outdir: 'unused',
    write: false,
    bundle: true,
    format: 'esm',
    jsx: 'automatic',
    jsxImportSource: 'preact',
    preserveSymlinks: true,
    metafile: true,
    logLevel: 'error',
  })
  return Object.keys(metafile.inputs).flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? [])
}

function licenseText(dir) {
  return readdirSync(dir)
    .filter((name) => /^(licen[sc]e|notice|copying)/i.test(name) && statSync(join(dir, name)).isFile())
    .sort()
    .map((name) => readFileSync(join(dir, name), 'utf8'))
    .join('\n')
}

/** The shared library that sharp uses has no license file. Its README lists the libraries in it, and their terms. */
function libvipsNotice(dir) {
  const versions = Object.entries(JSON.parse(readFileSync(join(dir, 'versions.json'), 'utf8')))
  const terms = ['LGPL-3', 'GPL-3'].map((name) => `/usr/share/common-licenses/${name}`)
  return [
    readFileSync(join(dir, 'README.md'), 'utf8'),
    'You may replace this shared library. Its sources and build scripts are at https://github.com/lovell/sharp-libvips.',
    `The versions are:\n${versions.map(([name, version]) => `  ${name} ${version}`).join('\n')}`,
    ...(terms.every(existsSync)
      ? terms.map((path) => readFileSync(path, 'utf8'))
      : ['The LGPL is at https://www.gnu.org/licenses/lgpl-3.0.html.']),
  ].join('\n\n')
}

/** For a package that has no license file: its declaration, and where to find the terms of that license. */
function declaredLicense({ name, license, author }, packages) {
  const example = packages.find((other) => other.license === license && other.text)
  if (!license || !example) throw new PackageError(`cannot find the license of ${name}; it cannot be bundled`)
  return (
    `Copyright ${author?.name ?? (author || `the authors of ${name}`)}\n\n` +
    `This package declares the ${license} license and includes no license file.\n` +
    `The terms of that license are printed under ${example.name}.`
  )
}

/** Reads the license that was installed with Node. Slim images delete it, so npm's copy of this release is the fallback. */
function nodeLicense() {
  const prefix = dirname(dirname(process.execPath))
  const installed = ['LICENSE', 'share/doc/nodejs/LICENSE', 'share/doc/node/LICENSE', 'share/licenses/nodejs/LICENSE']
    .map((path) => join(prefix, path))
    .filter((path) => existsSync(path))
    .map((path) => readFileSync(path, 'utf8'))
    .find((text) => text.startsWith('Node.js is licensed'))
  if (installed) return installed
  const cwd = mkdtempSync(join(tmpdir(), 'dfs-package-'))
  try {
    const file = output('npm', ['pack', '--silent', `node-linux-${process.arch}@${process.versions.node}`], { cwd })
    return output('tar', ['-xzOf', file.trim(), 'package/LICENSE'], { cwd })
  } catch (error) {
    throw new PackageError(`cannot find Node's license; save it as ${join(prefix, 'LICENSE')} (${error.message})`)
  } finally {
    rmSync(cwd, { recursive: true })
  }
}
