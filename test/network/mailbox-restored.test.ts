/** A restored store leaves the changes that it has lost in the mailbox, and its status says what to do. */
import test, { type Assert } from 'brittle'
import { cpSync, renameSync, rmSync } from 'node:fs'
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

/** The second drive posts /f, and is restored to the state before that. */
async function withRestored(t: Assert): ReturnType<typeof withMailbox> {
  const shared = await withMailbox(t)
  const { drives } = shared
  const [{ dir }, backup] = [drives[1], join(scratchDir(t), 'store')]
  t.teardown(() => drives[1].close(), { order: -1 })
  await turns(...drives, ...drives)
  await drives[1].close()
  cpSync(dir, backup, { recursive: true })
  drives[1] = await Drive.open(dir)
  await put(drives[1], '/f', CONTENT)
  await turns(drives[1])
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

longTest('a resync does not release the changes that a restored store has lost', async (t) => {
  const { group, drives, objects } = await withRestored(t)
  const posted = objects()
  drives[0].replica.roster.welcome(drives[1].device.publicKey)
  await resync(group)
  t.ok(/may have the only copy/.test(await syncText(drives[1])))
  t.alike(await drives[1].removeMailbox('box'), { isCleared: false })
  t.alike(objects(), posted)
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
