/** Caches, locks and transactions in whole folders (docs/reference/git.md#whole-folders). */
import test, { type Assert } from 'brittle'
import { systemTimers } from '../../lib/clock.js'
import type { Drive } from '../../lib/drive.js'
import { stateDigest } from '../../lib/whole-folders/checkout-state.js'
import { Transactions } from '../../lib/whole-folders/transactions.js'
import { Group, names } from '../helpers/group.js'
import { driveFiles } from '../helpers/moving.js'
import { until } from '../helpers/until.js'

/** `files` are a state letter and a name each. */
function dirstate(parent: string, mtime: number, ...files: string[]): Buffer {
  const entries = ['nfile', ...files].map((file) => {
    const numbers = Buffer.alloc(16)
    numbers.writeInt32BE(mtime, 8)
    numbers.writeInt32BE(file.length - 1, 12)
    return Buffer.concat([Buffer.from(file[0]), numbers, Buffer.from(file.slice(1))])
  })
  return Buffer.concat([Buffer.alloc(20, parent), Buffer.alloc(20), ...entries])
}

/** Writes the dirstate as Mercurial does. */
const record = (bytes: Buffer) => async (drive: Drive) => {
  await drive.fs.symlink('host:1', '/p/.hg/wlock')
  await drive.fs.writeFile('/p/.hg/.dirstate-abcd1234~', bytes)
  await drive.fs.rename('/p/.hg/.dirstate-abcd1234~', '/p/.hg/dirstate')
  await drive.fs.writeFile('/p/.hg/cache/tags2', bytes)
  await drive.fs.rm('/p/.hg/wlock')
}
const commit = (mark: string) => async (drive: Drive) => {
  await drive.fs.writeFile(`/p/.hg/store/${mark}`, mark)
  await record(dirstate(mark, 1))(drive)
}

async function repository(t: Assert, { isInside = false } = {}): Promise<Group> {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a] = group.drives
  await a.setConfig('whole-folders', 'on')
  for (const name of ['store', 'cache']) await a.fs.mkdir(`/p/.hg/${name}`, { recursive: true })
  await a.fs.writeFile('/p/.hg/requires', 'store')
  if (isInside) await a.fs.writeFile('/p/.dfs-whole', '')
  await commit('0')(a)
  return group
}

async function savedVersion(drive: Drive): Promise<string> {
  // Until both have arrived, the path may pass from one to the other.
  const versions = await until('both have saved', async () => {
    const { versions } = (await drive.conflicts())[0].folder!
    return versions.length === 2 && versions
  })
  return versions.find(({ isThisDevice }) => isThisDevice)!.path.toString()
}

test('only a refreshed dirstate gives way', async (t) => {
  const group = await repository(t, { isInside: true })
  const [a, b] = group.drives
  for (const [before, mark] of ['01', '12']) {
    const [work, look] = [commit(mark), record(dirstate(before, 2))]
    await (mark === '1' ? group.write(work, look) : group.write(look, work))
    await until('no copy is left', () => group.drives.every(({ tree }) => tree.rows.conflicts.size === 0))
    await group.settled()
    for (const drive of group.drives)
      t.alike([await drive.fs.readFile('/p/.hg/dirstate'), await names(drive)], [dirstate(mark, 1), ['p']])
  }
  await group.write(commit('3'), record(dirstate('2', 2, 'aadded')))
  const [conflict, ...others] = await until('it is listed', async () => (await a.conflicts())[0] && a.conflicts())
  t.alike([conflict.plain!.path.toString(), others], ['/p/.hg/dirstate', []])
  t.alike(await b.fs.readFile(conflict.aside.path), dirstate('3', 1))
})

test('a version has its own dirstate, and no lock of the other device', async (t) => {
  const group = await repository(t)
  await group.write(commit('a'), async (b) => {
    await record(dirstate('0', 2, 'aadded'))(b)
    await b.fs.symlink('host:1', '/p/.hg/store/lock')
    await group.endEntry(b)
    await b.fs.writeFile('/p/.hg/store/b', 'b')
    await b.fs.rm('/p/.hg/store/lock')
  })
  const [a] = group.drives
  const path = await savedVersion(a)
  t.alike(await a.fs.readFile(`${path}/dirstate`), dirstate('a', 1))
  t.alike(Object.keys(await driveFiles(a, path)).sort(), ['cache/tags2', 'dirstate', 'requires', 'store/0', 'store/a'])
})

for (const ends of [true, false]) {
  test(`a version is saved ${ends ? 'when the transaction has ended' : 'after a minute at the latest'}`, async (t) => {
    const group = await repository(t)
    const [a, b] = group.drives
    await group.apart()
    await commit('b')(b)
    await a.fs.symlink('host:1', '/p/.hg/store/lock')
    if (!ends) await a.fs.writeFile('/p/.hg/store/half', 'a')
    let checks = 0
    const { isRunningIn } = Transactions.prototype
    Transactions.prototype.isRunningIn = function (folder) {
      const isRunning = isRunningIn.call(this, folder)
      if (isRunning) checks++
      return isRunning
    }
    t.teardown(() => void (Transactions.prototype.isRunningIn = isRunningIn), { force: true })
    for (const drive of group.drives) await group.connect(drive)
    await until('the changes wait', () => checks > 4)
    t.alike([await a.conflicts(), (await a.fs.readdir('/p/.hg/store')).includes('b')], [[], false])
    if (ends) {
      await a.fs.writeFile('/p/.hg/store/whole', 'a')
      await a.fs.rm('/p/.hg/store/lock')
    } else {
      const { nowMs } = systemTimers
      systemTimers.nowMs = () => nowMs() + 60_000
      t.teardown(() => void (systemTimers.nowMs = nowMs), { force: true })
    }
    t.alike((await a.fs.readdir(`${await savedVersion(a)}/store`)).sort(), ['0', ends ? 'whole' : 'half'])
  })
}

test('a record that is cut off or in another format has no digest', (t) => {
  const treeState = (tree: number, time: number) => Buffer.from([0x2a, 1, tree, 0x12, 1, time, 0x30, 1])
  t.is(stateDigest('tree-state', treeState(1, 1)), stateDigest('tree-state', treeState(1, 2)))
  t.not(stateDigest('tree-state', treeState(1, 1)), stateDigest('tree-state', treeState(2, 1)))
  t.is(stateDigest('tree-state', treeState(1, 1).subarray(0, 5)), undefined)
  t.is(stateDigest('dirstate', dirstate('0', 1).subarray(0, -1)), undefined)
  t.is(stateDigest('dirstate', Buffer.from('dirstate-v2\n'.padEnd(40))), undefined)
})
