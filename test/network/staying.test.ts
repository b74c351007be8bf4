/** A part of what staying.ts has; all of it: npm run soak -- namespaces. */
import test from 'brittle'
import { longTest } from '../helpers/long-test.js'
import { closeMembers } from '../helpers/member.js'
import { closeNetworks } from '../helpers/namespaces.js'
import { scratchDir } from '../helpers/scratch.js'
import { playLinkLocal, playRebinding, playRelayed, playStaying } from './staying.js'

for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => void closeMembers().then(closeNetworks).then(() => process.exit(1)))

test('who knows one device is linked with all; restarts, other ports and other addresses come to one link each', async (t) => {
  await playStaying(scratchDir(t), ['met', 'other port', 'new address of a'], (text) => t.comment(text))
  t.pass()
})

longTest('a router with NAT forgets which port was whose: the link over hyperswarm comes again', async (t) => {
  await playRebinding(scratchDir(t), (text) => t.comment(text))
  t.pass()
})

test('two behind routers that defeat hole punching are linked through a third device of the drive', async (t) => {
  await playRelayed(scratchDir(t), (text) => t.comment(text))
  t.pass()
})

longTest('devices without any address but link-local ones find each other by multicast', async (t) => {
  await playLinkLocal(scratchDir(t), (text) => t.comment(text))
  t.pass()
})
