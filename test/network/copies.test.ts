/** Stores that are restored from an older copy, or copied and run twice. In the end, every device has every write. */
import test, { type Assert } from 'brittle'
import { rmSync } from 'node:fs'
import { open, readdir, readFile } from 'node:fs/promises'
import { longTest } from '../helpers/long-test.js'
import { closeMembers, Member } from '../helpers/member.js'
import { freePort } from '../helpers/ports.js'
import { must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

async function member(t: Assert, name: string, parent: string): Promise<Member> {
  t.teardown(closeMembers, { force: true, order: 2 })
  // Time out quickly on content that no device can supply.
  return new Member(name, parent, { port: await freePort() }, { mountArgs: ['-o', 'timeout=1'] })
}

/** Appends a line to a file and fsyncs it. */
async function log(m: Member, name: string, line: string): Promise<void> {
  const file = await open(m.at(name), 'a')
  try {
    await file.write(`${line}\n`)
    await file.sync()
  } finally {
    await file.close()
  }
}

/** The names and lines of all files on a device, or '' while its mount is unavailable. */
async function linesOf(m: Member): Promise<string> {
  try {
    const names = (await readdir(m.dir)).sort()
    const texts = await Promise.all(names.map((name) => readFile(m.at(name), 'utf8')))
    return names.map((name, i) => `${name}: ${texts[i].trim().split('\n').join(', ')}`).join('\n')
  } catch {
    return ''
  }
}

async function untilEqual(members: Member[], lines: string[]): Promise<void> {
  let seen: string[] = []
  const isSo = async () => {
    seen = await Promise.all(members.map(linesOf))
    return seen.every((one) => one === seen[0]) && lines.every((line) => seen[0].includes(line))
  }
  await until('all have the same, with every line', isSo, { limitMs: 120_000, everyMs: 300 }).catch((e: Error) => {
    throw new Error(
      `${e.message}\n${members.map((m, i) => `${m.name}:\n${seen[i]}\n${m.log.slice(-1500)}`).join('\n')}`,
    )
  })
}

test('a copy of a store that runs beside it becomes a device of its own, and both have what both wrote', async (t) => {
  const parent = scratchDir(t)
  const [a, c] = [await member(t, 'a', parent), await member(t, 'c', parent)]
  await a.mount()
  await log(a, 'log', 'before')
  await a.unmount()
  await must('cp', ['-a', a.store, c.store])
  await a.mount()
  await c.mount()
  for (const m of [a, c]) {
    await log(m, 'log', `of ${m.name}`)
    await log(m, `file of ${m.name}`, `also of ${m.name}`)
  }
  // The mount disappears briefly when the copy becomes a new device, so all writes must be done by now.
  await c.mount('--peer', a.address)
  await untilEqual([a, c], ['before', 'of a', 'of c', 'also of a', 'also of c'])
  const warnings = [...((await a.status()).warnings ?? []), ...((await c.status()).warnings ?? [])]
  t.ok(
    warnings.some((w) => w.includes('copy')),
    'dfs status says so',
  )
  const { devices } = JSON.parse(await a.dfs('devices', '--json')) as { devices: { name: string }[] }
  const names = devices.map((d) => d.name)
  t.is(new Set(names).size, 2, `two devices with names of their own: ${names.join()}`)
})

test('a store that is put back to a backup and written to before it meets anybody keeps both histories', async (t) => {
  const parent = scratchDir(t)
  const [a, b] = [await member(t, 'a', parent), await member(t, 'b', parent)]
  await a.mount()
  await b.join(await a.key(), '--peer', a.address)
  await b.mount()
  await log(b, 'log', 'before')
  await b.unmount()
  await must('cp', ['-a', b.store, `${b.store}-backup`])
  await b.mount()
  await log(b, 'log', 'since')
  await log(b, 'new', 'also since')
  await untilEqual([a, b], ['before', 'since', 'also since'])
  await b.unmount()
  await a.unmount()
  // Copy over the existing store, so that its files keep their inodes.
  await must('cp', ['-a', `${b.store}-backup/.`, b.store])
  rmSync(`${b.store}-backup`, { recursive: true })
  await b.mount()
  await log(b, 'log', 'after')
  await log(b, 'other', 'also after')
  await a.mount()
  await untilEqual([a, b], ['before', 'since', 'also since', 'after', 'also after'])
  t.absent(/disconnected the device/.test(a.log + b.log), 'nobody is accused')
})

longTest('an older copy that meets its original only through another device becomes a device of its own', async (t) => {
  const parent = scratchDir(t)
  const [a, b, c] = [await member(t, 'a', parent), await member(t, 'b', parent), await member(t, 'c', parent)]
  await b.mount()
  await a.join(await b.key(), '--peer', b.address)
  await a.mount('--peer', b.address)
  await log(a, 'log', 'before')
  await a.unmount()
  await must('cp', ['-a', a.store, c.store])
  await a.mount('--peer', b.address)
  await log(a, 'log', 'after')
  await untilEqual([a, b], ['after'])
  await c.mount('--peer', b.address)
  await until('they are two devices', async () => (await a.status()).device !== (await c.status()).device)
  await untilEqual([a, b, c], ['before, after'])
  t.is(await linesOf(b), 'log: before, after')
})
