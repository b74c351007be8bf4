/** The membership rules against a thief who modifies dfs (docs/internals/removal.md). */
import test from 'brittle'
import assert from 'node:assert'
import { randomBytes } from 'node:crypto'
import sodium from 'sodium-native'
import { Epoch } from '../../lib/keys/epochs.js'
import { MAX_MEMBERSHIP_RECORDS } from '../../lib/limits.js'
import { carry } from '../../lib/membership/epoch-secrets.js'
import { issueKey } from '../../lib/membership/member-keys.js'
import { membershipWarnings } from '../../lib/membership/membership-status.js'
import { generationMark } from '../../lib/membership/record.js'
import { fillRecords, gossip, Stores, type MemberStore } from '../helpers/members.js'
import { listing, Thief } from '../helpers/thief.js'
import { random } from '../helpers/tree.js'

/** Makes a removal of version 1. */
const OLDER = { isRepeated: true }
const current = (store: MemberStore) => store.keys.epochs.current
const everybody = ({ membership }: MemberStore) =>
  membership.members().map(({ key, role, kind, name }) => listing(key, { role, kind, name }))

function driveOf(stores: Stores, ...others: string[]) {
  const [ada, bob, ...rest] = stores.drive('ada', 'bob', ...others)
  return { ada, bob, rest, thief: new Thief(bob.keys, bob.device) }
}

test('a copied box opens neither on an absent device nor on a joining one', (t) => {
  const stores = new Stores(t)
  for (const version of [1, 2] as const) {
    const { ada, rest, thief } = driveOf(stores, 'cyd')
    ada.remove('bob')
    const secret = current(ada)
    const fay = stores.add('fay', issueKey(ada, 'full', 0))
    for (const { membership } of [...rest, fay])
      for (const record of ada.membership.records) thief.offer(membership, thief.repeating(record, version))
    t.ok(fay.membership.isAwaited)
    gossip(ada, fay, ...rest)
    thief.hear(ada.membership.records)
    t.alike([ada.names, thief.opens(secret), thief.opens(current(ada))], ['ada cyd fay', false, false])
  }
})

test('a secret that a mistaken follow has exposed is replaced', (t) => {
  const {
    ada,
    bob,
    rest: [cyd],
  } = driveOf(new Stores(t), 'cyd')
  ada.remove('bob')
  bob.remove('ada')
  for (const side of [ada, bob]) cyd.hear(side)
  cyd.follow(bob)
  bob.hear(cyd)
  t.ok(bob.reads(ada))
  cyd.hear(ada)
  cyd.follow(ada)
  t.absent(bob.reads(cyd))
  gossip(ada, bob, cyd)
  t.alike([bob.reads(ada), cyd.reads(ada)], [false, true])
})

test('following a rival keeps the removals that do not contradict it', (t) => {
  const { ada, rest, thief } = driveOf(new Stores(t), 'cyd', 'dan')
  const [cyd, dan] = rest
  for (const store of [ada, cyd]) thief.offer(store.membership, [thief.sign({ grants: everybody(store) })])
  ada.remove('bob')
  cyd.membership.change({ removed: [listing(thief.key), listing(dan.key)] })
  cyd.hear(ada)
  cyd.follow(ada)
  gossip(ada, cyd, dan)
  t.alike([ada.names, cyd.names, dan.reads(ada)], ['ada cyd', 'ada cyd', false])
})

test('a key that the target has issued goes with it, even if the remover has joined with it', (t) => {
  const stores = new Stores(t)
  const { ada } = driveOf(stores)
  ada.remove('bob')
  const key = issueKey(ada, 'full', 0)
  const [fay, puppet] = ['fay', 'puppet'].map((name) => stores.add(name, key))
  gossip(ada, fay, puppet)
  fay.remove('ada')
  const late = stores.add('late', key)
  gossip(fay, puppet, late)
  t.alike([fay.names, puppet.reads(fay), late.reads(fay)], ['fay', false, false])
})

test('a removed device changes no record, and cannot displace a rival', (t) => {
  const stores = new Stores(t)
  for (const options of [{}, OLDER]) {
    const { ada, bob, thief } = driveOf(stores)
    ada.remove('bob', options)
    bob.remove('ada')
    ada.hear(bob)
    const { records } = ada.membership
    const junk = Array.from({ length: 50 }, () => thief.sign({ removed: [listing(randomBytes(32))] }))
    const copies = Array.from({ length: 20 }, () => thief.resigned(records[0]))
    const offer = [...copies, thief.sign({}, copies), ...junk].map(({ bytes }) => bytes)
    for (let n = 0; n < 30; n++) ada.membership.merge(offer, { device: randomBytes(32) })
    t.is(ada.membership.records, records)
    t.alike([ada.membership.voided.length, ada.membership.rivals[0].device], [0, bob.key])
  }
})

test('what the target has signed neither adds to the list, nor hides from it, nor blocks the removal', (t) => {
  const stores = new Stores(t)
  const {
    ada,
    bob,
    rest: [cyd, box],
    thief,
  } = driveOf(stores, 'cyd', 'box:storage')
  const incarnation = randomBytes(16)
  const grants = [
    listing(bob.key, { name: 'bob', role: 'storage', knows: [ada.key, cyd.key] }),
    listing(ada.key, { role: 'storage', kind: 'key' }),
    listing(cyd.key, { role: 'storage' }),
    listing(box.key, { kind: 'certified' }),
    listing(ada.keys.driveId, { role: 'storage' }),
    ...(['certified', 'added', 'key'] as const).map((kind) => listing(thief.newPuppet().publicKey, { kind })),
  ]
  thief.offer(ada.membership, [thief.sign({ grants, ends: [{ incarnation, seq: 1e9, hash: randomBytes(32) }] })])
  ada.remove('bob')
  thief.hear(ada.membership.records)
  t.alike(
    ada.membership
      .members()
      .map(({ name, role }) => `${name} ${role}`)
      .sort(),
    ['ada full', 'box storage', 'cyd full'],
  )
  t.alike([thief.opens(current(ada)), ada.membership.standing.endOf(incarnation)], [false, undefined])
})

test('a thief who removes its own device keeps neither its key nor the members that it has added', (t) => {
  for (const [remover, target] of [
    ['fay', 'fay'],
    ['puppet', 'fay'],
    ['puppet', 'puppet'],
  ] as const) {
    const stores = new Stores(t)
    const { ada } = driveOf(stores)
    ada.remove('bob')
    const fay = stores.add('fay', issueKey(ada, 'full', 0))
    gossip(ada, fay)
    ada.meet(fay)
    const thief = new Thief(fay.keys, fay.device)
    const [puppet, other] = [thief.newPuppet(), thief.newPuppet()]
    const grants = [listing(puppet.publicKey), listing(other.publicKey, { name: 'other' })]
    thief.offer(ada.membership, [thief.sign({ grants }, ada.membership.records)])
    const author = remover === 'fay' ? fay.device : puppet
    thief.offer(ada.membership, [thief.sign({ removed: [listing(fay.key)] }, ada.membership.records, author)])
    t.ok(thief.opens(current(ada)))
    t.is(membershipWarnings(ada.membership, 0).length, Number(remover === 'fay'))

    const isTarget = ({ name }: { name: string }) => name === target
    ada.membership.change({
      removed: [...ada.membership.formerDevices(), ...ada.membership.members()].filter(isTarget),
    })
    thief.hear(ada.membership.records)
    t.alike([ada.names, thief.opens(current(ada)), membershipWarnings(ada.membership, 0)], ['ada', false, []])
  }
})

test('only the confirmed members stay, also if another arrives after the question', (t) => {
  const stores = new Stores(t)
  const {
    ada,
    rest: [cyd],
  } = driveOf(stores, 'cyd')
  const late = stores.add('late')
  ada.meet(late)
  ada.remove('bob', { keep: [cyd.key] })
  gossip(ada, cyd, late)
  t.alike([cyd.names, late.reads(ada)], ['ada cyd', false])
})

test('a backdated removal does not bring a removed device back', (t) => {
  const stores = new Stores(t)
  for (const isOnItself of [true, false]) {
    const {
      ada,
      rest: [cyd],
      thief,
    } = driveOf(stores, 'cyd', 'old')
    const backdated = thief.sign({ grants: everybody(ada), removed: [listing(ada.key)] })
    ada.remove('old')
    cyd.hear(ada)
    const remover = isOnItself ? ada : cyd
    thief.offer(remover.membership, [backdated])
    remover.remove('bob')
    t.is(remover.names, isOnItself ? 'ada cyd' : 'cyd')
  }
})

test("a removal that was built on the thief's record is repeated before its target gets a secret", (t) => {
  const {
    ada,
    rest: [cyd, dan, eve],
    thief,
  } = driveOf(new Stores(t), 'cyd', 'dan', 'eve')
  thief.offer(cyd.membership, [thief.sign({ grants: everybody(ada) })])
  cyd.remove('eve')
  dan.hear(cyd)
  ada.remove('bob')
  gossip(dan, ada, eve)
  t.alike([ada.names, eve.reads(cyd), eve.reads(ada)], ['ada cyd dan', false, false])
})

test("a device does not repeat a grant to a thief's member, in whatever order the records became void", (t) => {
  const {
    ada,
    rest: [cyd],
    thief,
  } = driveOf(new Stores(t), 'cyd')
  const first = thief.sign({ grants: [...everybody(ada), listing(thief.newPuppet().publicKey)] })
  const second = thief.sign({ removed: [listing(randomBytes(32))] }, [first])
  thief.offer(cyd.membership, [first, second])
  thief.offer(cyd.membership, [thief.sign({ removed: [listing(cyd.key)] }, [first, second])])
  ada.remove('bob')
  gossip(cyd, ada)
  t.is(ada.names, 'ada cyd')
})

test("a thief's checkpoint brings nobody onto the list, and blocks no removal", (t) => {
  const stores = new Stores(t)
  for (const generation of [1, 2 ** 30, 2 ** 48])
    for (const ousts of [false, true]) {
      const { ada, rest, thief } = driveOf(stores, 'cyd', 'old', 'gone', 'dan', 'early')
      const [cyd, old, gone] = rest
      gone.remove('old')
      ada.hear(gone)
      ada.remove('gone')
      ada.remove('early')
      const puppet = stores.add('puppet')
      ada.meet(puppet)
      const added = [old, puppet, rest[4]].map(({ key, name }) => listing(key, { name, kind: 'certified' }))
      const grants = [...everybody(ada), ...added].filter(({ key }) => !ousts || !key.equals(ada.key))
      for (const mark of [generation, generation + 1].map(generationMark)) {
        const removed = [mark, ada.keys.driveId, gone.key].map((key) => listing(key))
        thief.offer(ada.membership, [thief.sign({ grants, removed })])
      }
      ada.remove('bob')
      t.is(ada.names, 'ada cyd dan', `generation ${generation}, ousts ${ousts}`)
      fillRecords(ada)
      ada.remove('dan')
      gossip(ada, cyd, old, puppet)
      thief.hear(ada.membership.records)
      t.alike([cyd.names, cyd.membership.records.length], ['ada cyd', 1])
      t.alike([old.reads(ada), puppet.reads(ada), thief.opens(current(ada))], [false, false, false])
    }
})

test('a false carry hides no epoch from later members', (t) => {
  const stores = new Stores(t)
  const { ada, thief } = driveOf(stores, 'old')
  ada.remove('old')
  const earlier = current(ada)
  const body = { grants: everybody(ada), carried: [carry(earlier, Epoch.random())] }
  thief.offer(ada.membership, [thief.sign(body, ada.membership.records)])
  ada.remove('bob')
  const fay = stores.add('fay', issueKey(ada, 'full', 0))
  fay.hear(ada)
  t.ok(fay.keys.epochs.find(earlier.id, 0))
})

test('a device without room for a safe epoch seals for itself alone, until the thief is removed', (t) => {
  const {
    ada,
    rest: [cyd],
    thief,
  } = driveOf(new Stores(t), 'cyd')
  const junk = [thief.sign({ grants: everybody(ada) })]
  while (junk.length < MAX_MEMBERSHIP_RECORDS - 1) junk.push(thief.sign({}, junk.slice(-1)))
  thief.offer(ada.membership, [...junk, thief.sign({ removed: [listing(randomBytes(32))] }, junk)])
  const secret = current(ada)
  ada.reopen()
  t.alike([ada.membership.sealsPrivately, current(ada).id, thief.opens(secret)], [true, secret.id, false])
  ada.remove('bob')
  gossip(ada, cyd)
  t.ok(!ada.membership.sealsPrivately && cyd.keys.epochs.find(secret.id, 0))
  t.ok(issueKey(ada, 'full', 0), 'there is room for the new key')
})

test('the upgrade begins a fresh epoch, drops copies, and keeps paper keys valid', (t) => {
  const stores = new Stores(t)
  const {
    ada,
    rest: [cyd],
    thief,
  } = driveOf(stores, 'cyd')
  ada.remove('bob', OLDER)
  const [removal] = ada.membership.records
  const key = issueKey(ada, 'full', 0)
  thief.offer(cyd.membership, thief.repeating(removal, 1))
  t.ok(thief.opens(current(ada)), 'version 1 leaks')
  ada.membership.merge([1, 2, 3].map(() => thief.resigned(removal).bytes))
  ada.membership.upgrade()
  t.is(ada.membership.records.length, 3)
  for (const record of ada.membership.records) thief.offer(cyd.membership, thief.repeating(record, 1))
  const fay = stores.add('fay', key)
  gossip(ada, cyd, fay)
  thief.hear(ada.membership.records)
  t.alike([ada.names, fay.reads(ada), thief.opens(current(ada))], ['ada cyd fay', true, false])
})

test('a device that joins with a key of version 1 gives a thief no secret', (t) => {
  const stores = new Stores(t)
  for (const isMixed of [false, true]) {
    const { ada, thief } = driveOf(stores)
    ada.remove('bob', OLDER)
    const secret = current(ada)
    const fay = stores.add('fay', issueKey(ada, 'full', 0))
    thief.offer(fay.membership, thief.repeating(ada.membership.records[1], 1))
    thief.offer(fay.membership, [
      thief.sign({ version: isMixed ? 2 : 1, grants: everybody(fay) }, fay.membership.records),
    ])
    fay.membership.upgrade()
    thief.hear(fay.membership.records)
    t.alike([thief.opens(secret), thief.opens(current(fay))], [false, false])
    ada.membership.upgrade()
    gossip(ada, fay)
    t.alike([ada.names, ada.reads(fay)], ['ada fay', true])
  }
})

test('whatever a thief signs, the members end up united, and it opens nothing that informed devices seal', (t) => {
  const stores = new Stores(t)
  const { randombytes_buf } = sodium
  t.teardown(() => Object.assign(sodium, { randombytes_buf }))
  for (let seed = Number(process.env.SEED ?? 1); seed <= Number(process.env.RUNS ?? 25); seed++) {
    const [next, bytes] = [random(seed), random(-seed)]
    sodium.randombytes_buf = (out) => out.forEach((_, i) => (out[i] = bytes() * 256))
    const pick = <T>(items: T[]) => items[Math.floor(next() * items.length)]
    const { ada, bob, rest } = driveOf(stores, 'cyd', 'dan', 'tv:read-only', 'box:storage', 'old')
    const all = [ada, ...rest.slice(0, -1)]
    const thief = new Thief(bob.keys, bob.device, next)
    if (next() < 0.5) ada.remove('old', next() < 0.5 ? OLDER : {})
    gossip(...all)
    const secrets = new Set<Epoch>()
    const step = (mayRemove: (member: { key: Buffer }) => boolean) => {
      if (next() < 0.7) thief.attack(pick(all).membership, mayRemove)
      else pick(all).hear(pick(all))
    }
    for (let n = next() * 10; n > 1; n--)
      step(({ key }) => key.equals(ada.key) || thief.identities.slice(4).some(({ publicKey }) => publicKey.equals(key)))
    ada.membership.change({ removed: [listing(bob.key)] })
    const removal = ada.membership.standing.removalOf(bob.key)!
    all.push(stores.add('fay', issueKey(ada, 'full', 0)))
    for (let n = 0; n < 15; n++) {
      for (const store of all)
        if (store.keys.canWrite && store.membership.standing.has(removal.id)) secrets.add(current(store))
      thief.hear(ada.membership.records)
      step(() => true)
    }
    for (const store of all) {
      store.hear(ada)
      if (!store.membership.standing.has(removal.id)) store.follow(ada)
    }
    gossip(...all)
    for (const store of all)
      thief.hear([...store.membership.records, ...store.membership.voided.map(({ record }) => record)])
    for (const store of all)
      assert.ok(
        store.reads(ada) && ada.reads(store) && store.membership.digest!.equals(ada.membership.digest!),
        `seed ${seed}: ${store.name} is apart`,
      )
    for (const secret of [...secrets, ...all.map(current)]) assert.ok(!thief.opens(secret), `seed ${seed}: a leak`)
  }
  t.pass()
})
