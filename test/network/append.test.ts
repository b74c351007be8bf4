/** Two connected machines append to one file as loggers do: with the file kept open, or reopened for each line. */
import test from 'brittle'
import { appendFile, open, readdir, readFile, truncate, writeFile } from 'node:fs/promises'
import { closeMembers, Member } from '../helpers/member.js'
import { freePort } from '../helpers/ports.js'
import { sleep } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

test('lines that two machines append to one file do not overwrite each other', async (t) => {
  t.teardown(closeMembers, { force: true, order: 2 })
  const parent = scratchDir(t)
  const members = [
    new Member('a', parent, { port: await freePort() }),
    new Member('b', parent, { port: await freePort() }),
  ]
  const [a, b] = members as [Member, Member]
  await a.mount()
  await b.join(await a.key(), '--peer', a.address)
  await b.mount()
  await until('b is there', async () => (await a.status()).peers.length === 1)

  const all = async (m: Member) =>
    (await Promise.all((await readdir(m.dir)).sort().map((name) => readFile(m.at(name), 'utf8')))).join('')
  const same = async () => (await all(a)) === (await all(b))
  await writeFile(a.at('log'), 'start\n')
  await until('b has the file', async () => (await all(b)) === 'start\n')

  const files = await Promise.all(members.map((m) => open(m.at('log'), 'a')))
  t.teardown(() => Promise.allSettled(files.map((f) => f.close())), { force: true, order: 1 })
  const said: string[] = []
  for (let i = 0; i < 20; i++) {
    for (const [n, m] of members.entries()) {
      said.push(`${m.name} ${i}`)
      await (i % 2 ? appendFile(m.at('log'), `${m.name} ${i}\n`) : files[n].write(`${m.name} ${i}\n`))
      await sleep((i % 5) * 15)
    }
  }
  await until('both have all lines', async () => (await same()) && (await all(a)).split('\n').length >= said.length + 2)
  const lines = (await all(a)).split('\n')
  t.alike(
    said.filter((line) => !lines.includes(line)),
    [],
    'each line is there',
  )
  t.is(lines.length, said.length + 2, 'once')
  t.alike(await readdir(a.dir), ['log'], 'and there is no copy')

  await truncate(a.at('log'), 0)
  await until('b sees it emptied', async () => (await readFile(b.at('log'), 'utf8')) === '')
  await files[1].write('after\n')
  await until('a sees the next line', async () => (await readFile(a.at('log'), 'utf8')).length > 0)
  t.is(await readFile(a.at('log'), 'utf8'), 'after\n', 'and no zeros before it')
  t.is(await readFile(b.at('log'), 'utf8'), 'after\n')
})
