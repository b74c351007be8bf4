/** A device ends a log while an entry that needs more of that log is waiting in its inbox. */
import test from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { MountedDevices } from '../helpers/mounted-devices.js'
import { until } from '../helpers/until.js'

/** Delivers the entries of `from`'s own log that `to` lacks. */
function deliver(from: Drive, to: Drive) {
  const inc = from.journal.incarnation
  const name = { incarnation: from.log.incarnationId(inc), device: from.device.publicKey }
  const next = to.log.head(to.log.find(name.incarnation)).seq + 1
  return to.inbox.deliver(name, next, from.log.stored(inc, next, 100))
}

test('the end of a log moves for an entry that was already waiting', async (t) => {
  const devices = await MountedDevices.start(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices.all.map(({ drive }) => drive)
  await devices.part()
  await bob.mkdir('/bob')
  await bob.journal.entered()
  await deliver(bob, ada)
  await ada.mkdir('/bob/ada')
  await ada.journal.entered()
  void deliver(ada, cyd)
  await until('bob is set aside', async () => (cyd.replica.roster.setAside(bob.device.publicKey), true))
  t.is((await deliver(bob, cyd)).then, undefined)
  await until('both entries are applied', () => cyd.stat('/bob/ada'))
})
