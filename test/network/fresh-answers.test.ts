/** A wait for the other devices ends only on answers that they gave after it began. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Drive } from '../../lib/drive.js'
import { encodeZ32 } from '../../lib/keys/zbase32.js'
import { Questions } from '../../lib/placement/questions.js'
import { Group } from '../helpers/group.js'
import { withMailbox, turns } from '../helpers/mailbox.js'
import { dfs } from '../helpers/mount.js'
import { scratchDir } from '../helpers/scratch.js'
import { first, joined, keepsAll, read, storing, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const SLIDES = randomBytes(300_000)

/** Starts a wait, and returns once it has looked at the other devices several times. */
async function pendingWait(drive: Drive): Promise<{ waiting: ReturnType<Drive['waitPlaced']>; phases: string[] }> {
  const phases: string[] = []
  const waiting = drive.waitPlaced(({ phase }) => void phases.push(phase))
  await Promise.race([waiting, until('the wait goes on', () => phases.length > 4)])
  return { waiting, phases }
}

test('only an answer to the same question, or to a later one, counts', async (t) => {
  const heads = new Map([['log', 1]])
  const [asker, other] = [0, 1].map(
    () => new Questions({ enterWrites: () => Promise.resolve(), heads: () => new Map(heads) }),
  )
  using earlier = asker.ask()
  await other.answer([asker.dialog!.question!])
  using later = asker.ask()
  t.alike([earlier.answerIn(other.dialog), later.answerIn(other.dialog)], [heads, undefined])
  await other.answer([asker.dialog!.question!])
  t.alike([earlier.answerIn(other.dialog), later.answerIn(other.dialog)], [heads, heads])
  heads.clear()
  t.alike(later.answerIn(other.dialog), new Map([['log', 0]]), 'entries that a resync has dropped are not awaited')
})

test('the wait brings what another device has written, also to a file that is still open', async (t) => {
  const desk = await first(t)
  const laptop = await joined(t, desk)
  await laptop.drive.waitPlaced()
  const file = await desk.drive.open('/slides', 'w')
  await file.write(0, SLIDES)
  t.alike(await laptop.drive.waitPlaced(), { absent: [] })
  await file.close()
  await desk.stop()
  t.ok(SLIDES.equals(await read(laptop.drive, '/slides')))

  const { waiting, phases } = await pendingWait(laptop.drive)
  t.ok(
    phases.at(-1)?.startsWith('waiting for '),
    'a device that is off is awaited, although its last report was complete',
  )
  desk.peers = [laptop.address]
  await desk.start()
  t.alike(await waiting, { absent: [] })

  await laptop.stop()
  const { code, stderr } = await dfs(['--store', laptop.dir, 'sync', '--wait'])
  t.ok(code !== 0 && stderr.includes('dfs is not running'), stderr)
})

test('a storage device stands in for a device that is off', async (t) => {
  const desk = await first(t)
  const box = await storing(t, await desk.drive.key('storage'), [desk.address])
  const { publicKey } = box.drive.device
  await desk.drive.addDevice(encodeZ32(publicKey), 'storage', 'box')
  desk.swarm.announce(desk.drive.members.bytesOf(publicKey)!)
  const laptop = await joined(t, desk)
  laptop.peers.push(box.address)
  await desk.drive.waitPlaced()
  await laptop.stop()
  await write(desk.drive, '/slides', SLIDES)
  await keepsAll(box, desk)
  await desk.stop()

  await laptop.start()
  await write(laptop.drive, '/notes', SLIDES.subarray(1))
  const { absent } = await laptop.drive.waitPlaced()
  t.alike(
    absent.map(({ standIn, heardMs }) => [standIn, typeof heardMs]),
    [[{ kind: 'storage', name: 'box' }, 'number']],
  )
  await box.stop()
  t.ok(SLIDES.equals(await read(laptop.drive, '/slides')))
})

test('a mailbox stands in for a device that is off, in both directions', async (t) => {
  const { drives } = await withMailbox(t)
  const [anna, bert] = drives
  await write(anna, '/slides', SLIDES)
  await turns(bert, anna)
  await write(bert, '/notes', SLIDES.subarray(1))
  const { absent } = await bert.waitPlaced()
  t.alike(
    absent.map(({ name, standIn }) => [name, standIn]),
    [['anna', { kind: 'mailbox', name: 'box' }]],
  )
  t.ok(SLIDES.equals(await read(bert, '/slides')))
  await turns(anna)
  t.ok(SLIDES.subarray(1).equals(await read(anna, '/notes')))
})

test('a mailbox does not stand in for a device that has never used it', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  await group.apart()
  const [anna, bert] = group.drives
  const box = { address: pathToFileURL(join(scratchDir(t), 'box')).href, limitBytes: 64 << 20 }
  await anna.mailboxJobs.add('box', box, 0)
  await write(anna, '/slides', SLIDES)
  t.alike(await anna.mailboxJobs.exchange(), [])
  await bert.mailboxJobs.add('box', box, 0)
  await turns(bert, anna)
  t.is((await anna.mailboxJobs.exchange()).length, 1)
})
