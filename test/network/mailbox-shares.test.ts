/** Data that waits for an absent device does not block the others, whichever limit it has reached. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import type { Drive } from '../../lib/drive.js'
import { names } from '../helpers/group.js'
import { setKnobs } from '../helpers/knobs.js'
import { IS_LONG } from '../helpers/long.js'
import { longTest } from '../helpers/long-test.js'
import { turns, withMailbox } from '../helpers/mailbox.js'
import { put } from '../helpers/saving.js'
import { smallDisk } from '../helpers/small-disk.js'

const devices = ['anna', 'bert', 'cleo']
/** A file of this size is one chunk. */
const FILE_BYTES = 10_000
const MAX_TRIPS = 40

async function addFiles(drive: Drive, prefix: string, count: number): Promise<void> {
  for (let i = 0; i < count; i++) await put(drive, `/${prefix}${i}`, randomBytes(FILE_BYTES))
  await drive.sync()
}

/** The sender syncs before each of the recipients, until they have all its files. */
async function deliver(t: Assert, sender: Drive, ...recipients: Drive[]): Promise<void> {
  const stateOf = async (drive: Drive) =>
    `${(await names(drive)).length} names, ${(await drive.locality('/')).bytesHere} bytes`
  const all = await stateOf(sender)
  const behind = async () => (await Promise.all(recipients.map(stateOf))).filter((state) => state !== all)
  for (let trip = 0; trip < MAX_TRIPS && (await behind()).length > 0; trip++)
    for (const recipient of recipients) await turns(sender, recipient)
  t.alike(await behind(), [], all)
}

test('packs for an absent device make room for the others, and are posted again when it returns', async (t) => {
  setKnobs(t, { 'pack.PACK_CHUNKS': 3 })
  const limitBytes = 16 * FILE_BYTES
  const {
    drives: [a, b, c],
    objects,
  } = await withMailbox(t, { devices, limitBytes })
  await addFiles(a, 'photo', 16)
  await deliver(t, a, b)
  for (const prefix of ['draft', 'report']) await addFiles(a, prefix, 2).then(() => turns(a))
  t.ok((await a.mailboxes())[0].storedBytes <= limitBytes)
  const packs = objects(/pack/)
  await turns(a, a)
  t.alike(objects(/pack/), packs, 'further rounds upload nothing')
  await turns(b)
  t.is((await b.locality('/')).bytesHere, 20 * FILE_BYTES, 'new files take one trip')
  if (IS_LONG) await addFiles(a, 'video', 30)
  await deliver(t, a, b, c)
})

longTest('changes of names for an absent device do not fill the mailbox', async (t) => {
  setKnobs(t, { 'bundles.BUNDLE_BYTES': 8000 })
  const [a, b, c] = (await withMailbox(t, { devices, limitBytes: 80_000 })).drives
  for (let i = 0; i < 400; i++) {
    await a.mkdir(`/${randomBytes(120).toString('hex')}`)
    if (i % 10 === 0) a.journal.commit()
  }
  await addFiles(a, 'report', 1)
  await deliver(t, a, b)
  await deliver(t, a, c)
})

test(
  'packs for an absent device do not fill a small disk',
  { skip: !IS_LONG || process.geteuid!() !== 0 },
  async (t) => {
    setKnobs(t, { 'pack.PACK_CHUNKS': 12 })
    const [a, b, c] = (await withMailbox(t, { devices, parent: await smallDisk(t, 'tmpfs', 1, () => {}) })).drives
    await addFiles(a, 'photo', 130)
    await deliver(t, a, b)
    await deliver(t, a, c)
  },
)
