/** What a service keeps of the daemon that it replaces. */
import test from 'brittle'
import type { DaemonSetup } from '../../lib/client/daemon-setup.js'
import { inherit, inheritedByUnit, offeredBy, type Wishes } from '../../lib/service/systemd/inherited.js'
import { storeOfUnit, unitText } from '../../lib/service/systemd/unit-file.js'

const [FIRST, SECOND] = [
  { dir: '/first\n"%h', options: ['noexec'] },
  { dir: '/second', options: ['ro'] },
]
const SETUP: DaemonSetup = {
  uid: 0,
  isForMounts: true,
  network: { peers: ['nas:1'], discovery: [], port: 4977 },
  mounts: [FIRST, SECOND].map((mount) => ({ ...mount, driver: 'kernel' })),
  servers: [],
}
const NONE: Wishes = {
  mount: undefined,
  neverMounts: false,
  network: { peers: [], discovery: ['dht', 'lan'] },
  isDiscoveryChosen: false,
}

test('a service inherits only what its options leave open', (t) => {
  const kept = (wishes: Partial<Wishes>): object => inherit(offeredBy(SETUP, wishes.mount?.dir), { ...NONE, ...wishes })
  const network = { port: 4977, discovery: [] }
  t.alike(kept({}), { mount: FIRST, ...network })
  t.alike(kept({ mount: { dir: '/second', options: [] } }), { mount: SECOND, ...network })
  t.alike(kept({ mount: { dir: '/second', options: ['rw'] } }), network)
  t.alike(kept({ mount: { dir: '/third', options: [] } }), network)
  t.alike(kept({ neverMounts: true, isDiscoveryChosen: true, network: { ...NONE.network, port: 1 } }), {})
})

test('the unit records what was inherited', (t) => {
  const inherited = inherit(offeredBy(SETUP, undefined), NONE)
  const unit = { scope: 'user', store: '/store', command: ['/dfs'], environment: {}, kind: 'open', limits: {} } as const
  const text = unitText({ ...unit, inherited })
  t.alike([inheritedByUnit(text), storeOfUnit(text)], [inherited, '/store'])
  t.alike(inheritedByUnit(unitText(unit)), {})
})
