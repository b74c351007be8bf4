/** A store that is put back to a backup, as a user would: what was written since is with others, and comes back first. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { rmSync } from 'node:fs'
import { open, readFile, writeFile } from 'node:fs/promises'
import { closeMembers, Member } from '../helpers/member.js'
import { freePort } from '../helpers/ports.js'
import { must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

async function pair(t: Assert): Promise<[Member, Member]> {
  t.teardown(closeMembers, { force: true, order: 2 })
  const parent = scratchDir(t)
  const [a, b] = [new Member('a', parent, { port: await freePort() }), new Member('b', parent, { port: await freePort() })]
  await a.mount()
  await b.join(await a.key(), '--peer', a.address)
  await b.mount()
  return [a, b]
}

test('a store from a backup: programs wait until what was written since is back, and the device is starting a new log', async (t) => {
  const [a, b] = await pair(t)
  await writeFile(b.at('before'), 'before')
  await until('a has it', async () => (await readFile(a.at('before'), 'utf8').catch(() => '')) === 'before')
  await b.unmount()
  await must('cp', ['-a', b.store, `${b.store}-backup`])
  await b.mount()
  const since = randomBytes(300_000)
  await writeFile(b.at('since'), since)
  await writeFile(b.at('before'), 'changed since')
  await until('a has all', async () => (await readFile(a.at('since')).catch(() => Buffer.alloc(0))).equals(since) && (await readFile(a.at('before'), 'utf8')) === 'changed since')

  await b.kill()
  await must('umount', ['-l', b.dir])
  rmSync(b.store, { recursive: true })
  await must('cp', ['-a', `${b.store}-backup`, b.store])
  await b.mount()
  // At once, as a program does that begins with the machine.
  await writeFile(b.at('after'), 'after')
  t.is(await readFile(b.at('before'), 'utf8'), 'changed since', 'it was written after what has come back')
  t.ok((await readFile(b.at('since'))).equals(since))
  await until('a has what was written after', async () => (await readFile(a.at('after'), 'utf8').catch(() => '')) === 'after')
  t.ok(b.log.includes('is starting a new log'))
  t.absent(a.log.includes('two conflicting versions') || b.log.includes('two conflicting versions'), 'there is one history')
  t.is(await a.listing(), await b.listing())
  await b.unmount()
  await b.mount()
  t.is(await readFile(b.at('after'), 'utf8'), 'after')
})

test('a store that was copied, with nobody to ask: programs wait no longer than that takes', async (t) => {
  const [a, b] = await pair(t)
  await writeFile(b.at('one'), 'one')
  await b.unmount()
  await a.unmount()
  await must('mv', [b.store, `${b.store}-old`])
  await must('cp', ['-a', `${b.store}-old`, b.store])
  await b.mount()
  t.is(await readFile(b.at('one'), 'utf8'), 'one', 'what is here is read meanwhile')
  await writeFile(b.at('two'), 'two')
  t.is(await readFile(b.at('two'), 'utf8'), 'two')
})

test('a device that was killed, copied and put back, and writes before it meets the others: each line is there once, in one file', async (t) => {
  const [a, b] = await pair(t)
  const add = async (line: string) => {
    const file = await open(b.at('log'), 'a')
    await file.appendFile(`${line}\n`)
    await file.sync()
    await file.close()
  }
  const lines = async (m: Member) => (await readFile(m.at('log'), 'utf8').catch(() => '')).split('\n').filter(Boolean).sort().join(' ')
  for (const line of ['1', '2', '3']) await add(line)
  // What the redo file has alone is recovered in the copy, as well as here.
  await b.kill()
  await must('umount', ['-l', b.dir])
  await must('cp', ['-a', b.store, `${b.store}-backup`])
  await b.mount()
  await add('4')
  await until('a has them', async () => await lines(a) === '1 2 3 4')

  await b.unmount()
  await a.unmount()
  rmSync(b.store, { recursive: true })
  await must('cp', ['-a', `${b.store}-backup`, b.store])
  await b.mount()
  await add('5')
  await a.mount('--peer', b.address)
  await until('both have all', async () => await lines(a) === '1 2 3 4 5' && await lines(b) === '1 2 3 4 5')
  t.absent((await a.listing()).includes('(conflict'), 'in one file')
})
