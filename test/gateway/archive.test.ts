/** Zip archives hold every file, whatever its name or date. Python's zipfile and Info-ZIP's unzip read them. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { writeFile } from '../../lib/client/whole-file.js'
import { zip, type ZipEntry } from '../../lib/gateway/zip.js'
import { httpNode } from '../helpers/http.js'
import { hasProgram } from '../helpers/programs.js'
import { must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { fill } from '../helpers/webdav.js'

const LIST = `import json, sys, zipfile
z = zipfile.ZipFile(sys.argv[1])
assert z.testzip() is None
print(json.dumps([[i.filename, z.read(i)[:20].decode('latin1'), i.date_time[0]] for i in z.infolist()]))`

async function unpack(t: Assert, archive: Buffer): Promise<[name: string, start: string, year: number][]> {
  const path = join(scratchDir(t), 'a.zip')
  writeFileSync(path, archive)
  if (hasProgram('unzip')) await must('unzip', ['-tq', path])
  await must('sh', ['-c', 'python3 -c "$1" "$2" >"$2.json"', 'sh', LIST, path])
  return JSON.parse(readFileSync(`${path}.json`, 'utf8')) as [string, string, number][]
}

test('a file of any date goes into an archive, with the nearest date that zip has', async (t) => {
  const node = await httpNode(t)
  const times = [-9e18, Date.UTC(1890, 5), Date.UTC(1965, 5), 0, Date.UTC(2020, 5), Date.UTC(2050, 5), 9e18]
  for (const [i, timeMs] of times.entries()) {
    await fill(node.drive, { [`/d/${i}`]: 'x' })
    await node.drive.utimes(`/d/${i}`, timeMs, timeMs)
  }
  const files = (await unpack(t, (await node.ask('GET', '/archive?path=/d')).body)).slice(1).sort()
  t.alike(
    files.map(([, , year]) => year),
    [1980, 1980, 1980, 1980, 2020, 2050, 2107],
  )
  t.alike(node.faults, [])
})

test('different files get different names, and a name that zip can hold stays', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  await fill(drive, { '/A: b/a\\b': '1', '/A: b/a_b': '2', '/A: b/c:d': '3', '/x/n.txt': '4', '/y/n.txt': '5' })
  await drive.mkdir(Buffer.from('/\xe4', 'latin1'))
  for (const name of ['M\xfcller', 'M\xf6ller']) await writeFile(drive, Buffer.from(`/\xe4/${name}`, 'latin1'), '6')
  await fill(drive, { '/link': '-> x' })
  const query = ['/A:+b', '/x/n.txt', '/y/n.txt', '/y/n.txt', '/%E4', '/link'].map((path) => `path=${path}`).join('&')
  const files = await unpack(t, (await node.ask('GET', `/archive?${query}`)).body)
  t.alike(files.map(([name, start]) => `${name}=${start}`).sort(), [
    '%E4/=',
    '%E4/M%F6ller=6',
    '%E4/M%FCller=6',
    'A_ b/=',
    'A_ b/a_b (1)=1',
    'A_ b/a_b=2',
    'A_ b/c:d=3',
    'link=x',
    'n (1).txt=5',
    'n.txt=4',
  ])
})

test('a file that is deleted while the archive is made is left out', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  await fill(drive, { '/d/first': '1', '/d/gone': '2', '/d/folder/gone': '3', '/d/last': '4' })
  const open = drive.open.bind(drive)
  drive.open = async (...args) => {
    for (const path of ['/d/gone', '/d/folder']) await drive.rm(path, { recursive: true, force: true })
    return open(...args)
  }
  const files = await unpack(t, (await node.ask('GET', '/archive?path=/d')).body)
  t.alike(
    files
      .filter(([name]) => !name.endsWith('/'))
      .map(([name]) => name)
      .sort(),
    ['d/first', 'd/last'],
  )
})

test('Zip64 records describe many entries, and files that may exceed 4 GiB', async (t) => {
  const block = randomBytes(1000)
  async function* blocks(): AsyncGenerator<Buffer> {
    yield* [block, block]
  }
  async function* entries(): AsyncGenerator<ZipEntry> {
    const about = { mode: 0o100644, mtimeMs: 0 }
    yield { ...about, name: 'large', content: { maxBytes: 2 ** 33, blocks: blocks() } }
    for (let i = 0; i < 66_000; i++) yield { ...about, name: String(i), content: Buffer.alloc(0) }
  }
  const parts: Buffer[] = []
  for await (const part of zip(entries())) parts.push(part)
  const files = await unpack(t, Buffer.concat(parts))
  t.is(files.length, 66_001)
  t.is(files[0][1], block.toString('latin1', 0, 20))
})
