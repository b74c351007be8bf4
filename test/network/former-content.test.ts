/**
 * Content that another device replaces is kept until the new content arrives. Programs see the old content as long as
 * no device supplies the new.
 */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { Drive } from '../../lib/drive.js'
import { closeMembers, Member } from '../helpers/member.js'
import { freePort } from '../helpers/ports.js'
import { sleep } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { tell } from '../helpers/tell.js'
import { until } from '../helpers/until.js'

const NAMES = ['written-over', 'renamed-over', 'removed-and-made', 'moved-away-first', 'changed-within'] as const
const BYTES = 700_000

async function write(drive: Drive, path: string, content: Buffer, at = 0): Promise<void> {
  const file = await drive.open(path, at === 0 ? 'w' : 'r+')
  await file.write(at, content)
  await file.close()
}

async function read(drive: Drive, path: string): Promise<Buffer> {
  const file = await drive.open(path)
  try {
    return await file.read(0, (await file.stat()).size)
  } finally {
    await file.close()
  }
}

const seen = async (t: Assert, drive: Drive, old: ReadonlyMap<string, Buffer>, why: string) => {
  for (const [name, content] of old) t.ok((await read(drive, `/${name}`)).equals(content), `${name}: ${why}`)
}

test('files that a device replaced before it left have their former content on the others, until the new one comes', async (t) => {
  t.teardown(closeMembers, { force: true, order: 2 })
  const parent = scratchDir(t)
  const [a, b] = [
    new Member('desktop', parent, { port: await freePort() }),
    new Member('laptop', parent, { port: await freePort() }),
  ]
  await a.mount()
  await b.join(await a.key(), '--peer', a.address)
  await b.mount()
  const old = new Map(NAMES.map((name) => [name as string, randomBytes(BYTES)]))
  // Exchange a change in each direction, so that each device accepts the other's log.
  for (const [writer, reader] of [
    [a, b],
    [b, a],
  ] as const) {
    await writeFile(writer.at(`of ${writer.name}`), '')
    await until(`${reader.name} has heard of ${writer.name}`, () => existsSync(reader.at(`of ${writer.name}`)))
  }
  for (const m of [a, b]) await m.dfs('stop')

  let desktop = await Drive.open(a.store)
  t.teardown(() => desktop.close(), { force: true, order: 1 })
  const laptop = await Drive.open(b.store)
  t.teardown(() => laptop.close(), { force: true, order: 1 })
  // Write the same content on both devices, so that neither has to fetch it.
  for (const [name, content] of old) await write(desktop, `/${name}`, content)
  await tell(desktop, laptop)
  for (const [name, content] of old) await write(laptop, `/.same-${name}`, content)

  const fresh = new Map(NAMES.map((name) => [name as string, randomBytes(BYTES + 5000)]))
  const content = (name: string) => fresh.get(name)!
  await write(laptop, '/written-over', content('written-over'))
  await write(laptop, '/.new', content('renamed-over'))
  await laptop.rename('/.new', '/renamed-over')
  await laptop.rm('/removed-and-made')
  await write(laptop, '/removed-and-made', content('removed-and-made'))
  await laptop.rename('/moved-away-first', '/moved-away-first~')
  await write(laptop, '/moved-away-first', content('moved-away-first'))
  await laptop.rm('/moved-away-first~')
  await write(laptop, '/changed-within', content('changed-within').subarray(0, 300_000), 200_000)
  fresh.set(
    'changed-within',
    Buffer.concat([
      old.get('changed-within')!.subarray(0, 200_000),
      content('changed-within').subarray(0, 300_000),
      old.get('changed-within')!.subarray(500_000),
    ]),
  )
  await tell(laptop, desktop)

  await sleep(1200)
  await seen(t, desktop, old, 'the former content')
  t.ok(
    (await desktop.status()).warnings!.some((w) => w.includes('laptop')),
    'dfs status says why',
  )
  // Make the change final, as if all devices had seen it, so that it can no longer be undone.
  t.ok(desktop.replica.finality.to.mayBeFinal())
  t.ok(desktop.engine.settle([]) > 0)
  await desktop.gc(undefined, { keepHistory: false })
  await seen(t, desktop, old, 'when the change is final')
  await desktop.close()
  desktop = await Drive.open(a.store)
  await sleep(1200)
  await seen(t, desktop, old, 'after a restart')

  // A write applies to the version that the program sees. The unseen change becomes a conflict copy.
  await write(desktop, '/written-over', Buffer.from('seen'), 5)
  const names: string[] = []
  for await (const e of desktop.opendir('/')) names.push(e.name.toString())
  t.is(names.filter((n) => /^written-over \(conflict, laptop, /.test(n)).length, 1, names.join(', '))
  const edited = Buffer.from(old.get('written-over')!)
  edited.write('seen', 5)
  t.ok((await read(desktop, '/written-over')).equals(edited))
  const beside = names.find((n) => n.startsWith('written-over (conflict'))!
  await desktop.close()
  await laptop.close()

  await a.mount()
  await b.mount('--peer', a.address)
  for (const m of [a, b]) {
    for (const [name, wanted] of [...fresh, ['written-over', edited], [beside, content('written-over')]] as [
      string,
      Buffer,
    ][]) {
      if (name === 'written-over' && wanted !== edited) continue
      await until(`${name} on ${m.name}`, async () => (await readFile(m.at(name))).equals(wanted))
    }
  }
  await until('nothing is kept for it', async () => (await a.status()).warnings!.length === 0)
  await a.dfs('stop')
  const left = await Drive.open(a.store)
  // The daemon may have stopped before its next check of the stand-ins.
  await until('no stand-in is left', () => left.db.sql.prepare('SELECT count(*) FROM former').pluck().get() === 0)
  t.alike((await left.fsck()).problems, [])
  await left.close()
})
