/** Work on a sparse file depends on its data. These files are so large that reading their holes would take hours. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import type { FileHandle } from '../../lib/api.js'
import { Drive } from '../../lib/drive.js'
import { HostFiles } from '../../lib/transfer/host.js'
import { copyContent } from '../../lib/transfer/sparse.js'
import { seekData } from '../../lib/util/seek-data.js'
import { Group, names } from '../helpers/group.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const [MIB, TIB] = [2 ** 20, 2 ** 40]
type Layout = { size: number; pieces: [offset: number, bytes: number][] }

const LAYOUTS: Record<string, Layout> = {
  'only a hole': { size: 4 * TIB, pieces: [] },
  'data at the start': { size: 4 * TIB, pieces: [[0, 5]] },
  'data at the end': { size: 4 * TIB + 3, pieces: [[4 * TIB - 2, 5]] },
  'data across blocks': {
    size: 4 * TIB,
    pieces: [
      [65_530, 12],
      [TIB + 1, 6 * MIB],
      [TIB + 6 * MIB + 9, 1],
    ],
  },
  'many pieces': { size: TIB, pieces: Array.from({ length: 600 }, (_, i) => [i * 2 ** 30 + i, 10]) },
}

async function open(t: Assert, opening: Promise<FileHandle>): Promise<FileHandle> {
  const file = await opening
  t.teardown(() => file.close(), { order: -2 })
  return file
}

async function newDrive(t: Assert): Promise<Drive> {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close(), { force: true, order: -1 })
  return drive
}

for (const [name, { size, pieces }] of Object.entries(LAYOUTS)) {
  test(`a sparse file goes into a drive and comes back: ${name}`, async (t) => {
    const [drive, host, dir] = [await newDrive(t), new HostFiles(), scratchDir(t)]
    const contents = pieces.map(([, bytes]) => randomBytes(bytes))
    const original = await open(t, host.open(join(dir, 'original'), 'w+'))
    for (const [i, [offset]] of pieces.entries()) await original.write(offset, contents[i])
    await original.truncate(size)
    const inDrive = await open(t, drive.open('/file', 'w'))
    const back = await open(t, host.open(join(dir, 'back'), 'w+'))
    let counted = 0
    await copyContent(original, inDrive, size, (bytes) => (counted += bytes))
    await copyContent(inDrive, back, size, (bytes) => (counted += bytes))
    t.alike([(await back.stat()).size, counted], [size, 2 * size])
    const isEqual = async ([offset, bytes]: [number, number]) => {
      const [one, other] = [original, back].map((file) => file.read(Math.max(0, offset - 9), bytes + 18))
      return (await one).equals(await other)
    }
    t.ok((await Promise.all(pieces.map(isEqual))).every(Boolean))
  })
}

test('a conflict copy is compared with its sparse file, and removed if they are equal', async (t) => {
  const group = await Group.of(t, ['ada', 'bob'])
  const writing =
    (...parts: string[]) =>
    async (drive: Drive) => {
      for (const path of ['/equal', '/different']) {
        const file = await drive.open(path, 'w')
        let at = 100 * TIB
        for (const part of parts) {
          await file.write(at, Buffer.from(path === '/equal' ? part : parts.length.toString().repeat(part.length)))
          await file.sync()
          at += part.length
        }
        await file.close()
      }
    }
  await group.write(writing('one text'), writing('one ', 'text'))
  const [ada] = group.drives
  await until('the equal copy is gone', async () => !(await names(ada)).some((name) => name.startsWith('equal (')))
  t.is((await names(ada)).length, 3, 'the different one stays')
})

test('where the system cannot find holes, everything counts as data', (t) => {
  const closedFd = 2 ** 20
  for (const offset of [0, 5 * MIB]) t.alike(seekData(closedFd, offset), { start: offset, end: Infinity })
})
