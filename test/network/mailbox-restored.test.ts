/** A restored store leaves the changes that it has lost in the mailbox, and its status says what to do. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { becomeAnother } from '../../lib/keys/another-device.js'
import { mailboxLines } from '../../lib/status/mailbox-text.js'
import type { Group } from '../helpers/group.js'
import { longTest } from '../helpers/long-test.js'
import { turns, withMailbox } from '../helpers/mailbox.js'
import { bytesOf, put } from '../helpers/saving.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const CONTENT = 'only in the mailbox'

async function syncText(drive: Drive): Promise<string> {
  return mailboxLines(await drive.syncMailbox('box'), Date.now()).join('\n')
}

type Step = (drive: Drive) => Promise<unknown>

/** The second drive posts each step of `lost`, and is restored to the state before them. */
async function withRestored(
  t: Assert,
  lost: Step[] = [(drive) => put(drive, '/f', CONTENT)],
  before?: Step,
): ReturnType<typeof withMailbox> {
  const shared = await withMailbox(t)
  const { drives } = shared
  const [{ dir }, backup] = [drives[1], join(scratchDir(t), 'store')]
  t.teardown(() => drives[1].close(), { order: -1 })
  await before?.(drives[1])
  await turns(drives[1], ...drives, ...drives)
  await drives[1].close()
  cpSync(dir, backup, { recursive: true })
  drives[1] = await Drive.open(dir)
  for (const step of lost) {
    await step(drives[1])
    await turns(drives[1])
  }
  await drives[1].close()
  rmSync(dir, { recursive: true })
  renameSync(backup, dir)
  drives[1] = await Drive.open(dir)
  drives[1].replica.localLog.caughtUp()
  return shared
}

/** Lets the second drive resync from the first. */
async function resync(group: Group): Promise<void> {
  const { drives } = group
  let isReady = false
  drives[1].onResync = () => void (isReady = true)
  for (const drive of drives.slice(0, 2)) await group.connect(drive)
  await until('the metadata has arrived', () => isReady)
  await drives[1].close()
  drives[1] = await Drive.open(drives[1].dir)
}

longTest('changes that a restored store has lost come back through another device', async (t) => {
  const { group, drives } = await withRestored(t)
  const [other, restored] = drives
  t.ok(/First run `dfs mailbox sync` on another/.test(await syncText(restored)))
  await turns(other)
  await group.together()
  t.is(String(await bytesOf(restored, '/f')), CONTENT)
  t.is((await restored.syncMailbox('box')).needsLink, null)
})

test('changes that a restored store has lost stay in the mailbox until the user deletes them', async (t) => {
  const { group, drives, dir, objects } = await withRestored(t)
  const [other, restored] = drives
  const posted = objects()
  const letters = objects(/letter/)
  for (const path of letters) renameSync(path, `${path}.away`)
  await turns(restored)
  t.alike(objects(), posted, 'while its letter is missing')
  for (const path of letters) renameSync(`${path}.away`, path)
  await turns(restored)
  await group.together()
  restored.mailboxJobs.schedule()
  const text = await syncText(restored)
  t.alike(objects(), posted, 'after a connection')
  await put(restored, '/g', 'new')
  await group.apart()
  await turns(restored)
  t.alike(objects(), posted, 'after the log has forked')
  rmSync(join(dir, /delete the folder (\S+)/.exec(text)![1]), { recursive: true })
  await put(restored, '/h', 'newer')
  await turns(restored, other)
  t.is(String(await bytesOf(other, '/h')), 'newer')
})

async function patch(drive: Drive, path: string, offset: number, bytes: Buffer | string): Promise<void> {
  const file = await drive.open(path, 'r+')
  await file.write(offset, Buffer.from(bytes))
  await file.close()
}

test('the files in a fork are recovered, and the mailbox works again', async (t) => {
  const image = randomBytes(600_000)
  const before: Step = async (drive) => {
    await drive.mkdir('/old')
    await put(drive, '/old/image', '')
    await patch(drive, '/old/image', 0, image)
    for (const name of ['log', 'linked']) await put(drive, `/old/${name}`, 'one\n')
    await drive.link('/old/linked', '/link')
  }
  const first: Step = async (drive) => {
    await drive.mkdir('/new')
    await put(drive, '/new/f', CONTENT)
    await patch(drive, '/old/image', 1000, 'lost')
    for (const name of ['log', 'linked']) await put(drive, `/old/${name}`, 'two\n', 'a')
    await drive.rm('/link')
  }
  const { group, drives, objects } = await withRestored(t, [first, (d) => put(d, '/old/log', 'three\n', 'a')], before)
  const [other, restored] = drives
  await put(restored, '/g', 'takes the same numbers')
  await patch(restored, '/old/image', 2000, 'kept')
  await put(restored, '/old/log', 'TWO\n', 'a')
  await group.together()
  await group.apart()
  t.ok((await syncText(restored)).includes('dfs mailbox recover'))

  const { folder, files, isCleared } = await restored.recoverMailbox('box')
  t.alike([files, isCleared, restored.mailboxJobs.list()[0].needsLink], [4, true, null])
  await turns(other, restored)
  image.write('lost', 1000)
  for (const drive of drives) {
    const read = async (path: string) => String(await bytesOf(drive, path))
    t.alike(await bytesOf(drive, `${folder}/old/image`), image)
    t.is(await read(`${folder}/new/f`), CONTENT)
    t.is(await read(`${folder}/old/linked`), 'one\ntwo\n')
    t.alike([await read(`${folder}/old/log`), await read('/old/log')], ['one\ntwo\nthree\n', 'one\nTWO\n'])
    t.is((await drive.stat(folder!)).mode & 0o777, 0o700)
  }
  t.alike(objects(/pack/), [])
  await t.exception(restored.recoverMailbox('box'), /no changes that this store has lost/)
})

test('a recovery copies only whole files, and removes nothing unless it is complete', async (t) => {
  const first: Step = (drive) => put(drive, '/a', 'first')
  const second: Step = async (drive) => {
    await patch(drive, '/a', 0, 'F')
    await put(drive, '/b', 'second')
  }
  const { drives, objects } = await withRestored(t, [first, second])
  let restored = drives[1]
  await put(restored, '/g', 'other')
  const posted = objects(/pack|entries|letter/)
  const [[bundle, lastBundle], [pack]] = [objects(/entries/).sort(), objects(/pack/).sort()]
  const recoverWith = async (paths: string[], change: (path: string) => void) => {
    const saved = paths.map((path) => readFileSync(path))
    paths.forEach(change)
    // A running device remembers letters and the lists of packs.
    await restored.close()
    restored = drives[1] = await Drive.open(restored.dir)
    restored.replica.localLog.caughtUp()
    const { folder, incomplete, hasGap, isCleared } = await restored.recoverMailbox('box')
    paths.forEach((path, i) => writeFileSync(path, saved[i]))
    t.alike([isCleared, objects(/pack|entries|letter/)], [false, posted])
    const texts: string[] = []
    for await (const { name } of restored.opendir(folder!))
      texts.push(String(await bytesOf(restored, `${folder}/${name.toString()}`)))
    return [texts.sort(), incomplete.files, hasGap]
  }
  const remove = (path: string): void => rmSync(path)
  const damage = (path: string): void => writeFileSync(path, readFileSync(path).reverse())
  t.alike(await recoverWith([pack], damage), [['second'], 1, false], 'a damaged pack')
  t.alike(await recoverWith([pack], remove), [['second'], 1, false], 'a missing pack')
  t.alike(await recoverWith([bundle], damage), [['second'], 1, true], 'a damaged first bundle')
  t.alike(await recoverWith([lastBundle], remove), [['first'], 0, true], 'a missing last bundle')
  t.alike(await recoverWith(objects(/letter/), remove), [['First', 'second'], 0, true], 'a missing letter')

  const abort = new AbortController()
  const interrupted = restored.recoverMailbox('box', ({ unit }) => unit === 'files' && abort.abort(), abort.signal)
  await t.exception(interrupted, /interrupted/)
  t.alike(objects(/pack|entries|letter/), posted, 'after an interruption')
  t.ok((await restored.recoverMailbox('box')).isCleared)
})

longTest('a store that has become a new device recovers the files of its former identity', async (t) => {
  const { group, drives } = await withRestored(t)
  const former = drives[1]
  await put(former, '/g', 'fork')
  await group.together()
  await group.apart()
  await former.close()
  await becomeAnother(join(former.dir, 'keys'), former.device)
  drives[1] = await Drive.open(former.dir)
  await resync(group)
  t.ok((await syncText(drives[1])).includes('dfs mailbox recover'))
  const { folder } = await drives[1].recoverMailbox('box')
  t.is(String(await bytesOf(drives[1], `${folder}/f`)), CONTENT)
  t.absent((await syncText(drives[1])).includes('only copy'))
})

longTest('a resync does not release the changes that a restored store has lost', async (t) => {
  const { group, drives, objects } = await withRestored(t)
  const posted = objects()
  drives[0].replica.roster.welcome(drives[1].device.publicKey)
  await resync(group)
  t.ok(/may have the only copy/.test(await syncText(drives[1])))
  const [{ address }] = await drives[1].mailboxes()
  t.alike(await drives[1].removeMailbox('box'), { isCleared: false })
  t.alike(objects(), posted)
  await drives[1].addMailbox('box', { address })
  const { folder } = await drives[1].recoverMailbox('box')
  t.is(String(await bytesOf(drives[1], `${folder}/f`)), CONTENT)
})

test('a store that has become a new device promises nothing until the users of the mailbox know it', async (t) => {
  const { group, drives } = await withMailbox(t, { devices: ['hub', 'copy', 'far'] })
  const [hub, former, far] = drives
  t.teardown(() => drives[1].close(), { order: -1 })
  await hub.removeMailbox('box')
  await former.close()
  await becomeAnother(join(former.dir, 'keys'), former.device)
  drives[1] = await Drive.open(former.dir)
  await resync(group)
  await put(drives[1], '/f', CONTENT)
  const text = await syncText(drives[1])
  t.ok(/they ignore what it posts. Run dfs here and on/.test(text))
  t.ok(/used to be copy.*dfs devices aside/.test(text))
  t.alike((await drives[1].handOver()).postedTo, [])
  await group.connect(far)
  await until('the certificate has arrived', () => far.replica.members.get(drives[1].device.publicKey))
  await turns(far)
  t.is((await drives[1].syncMailbox('box')).needsLink, null)
  t.alike((await drives[1].handOver()).postedTo, ['box'])
})
