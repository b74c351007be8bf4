/** Which membership records count, and who gets which secret (docs/internals/removal.md). */
import test from 'brittle'
import assert from 'node:assert'
import { parseKey } from '../../lib/keys/capability.js'
import { anotherDevice, createDevice, newIncarnation } from '../../lib/keys/device.js'
import { MAX_MEMBERSHIP_BYTES } from '../../lib/limits.js'
import { encodeZ32 } from '../../lib/keys/zbase32.js'
import { followDevice, planFollow } from '../../lib/membership/follow-plan.js'
import { invitationKey, issueKey, keyIdentifier, listKeys } from '../../lib/membership/member-keys.js'
import { membershipStatus, membershipWarnings } from '../../lib/membership/membership-status.js'
import { readRecord, signRecord } from '../../lib/membership/record.js'
import { fillRecords, gossip, Stores, type MemberStore } from '../helpers/members.js'
import { codeOf } from '../helpers/scratch.js'
import fc from '../helpers/properties.js'

const NOW_MS = Date.UTC(2026, 0, 2)
const keyNames = ({ membership }: MemberStore) => listKeys(membership).map(({ role }) => role)

function invite(stores: Stores, by: MemberStore, name: string): MemberStore {
  const device = createDevice()
  by.membership.change({ added: [{ key: device.publicKey, role: 'full', kind: 'added', name, knows: [] }] })
  const invited = stores.add(name, invitationKey(by, 'full'), device)
  invited.hear(by)
  return invited
}

test('a removal gives the others a new secret, each for its role', (t) => {
  const [ada, bob, tv, box] = new Stores(t).drive('ada', 'bob', 'tv:read-only', 'box:storage')
  ada.remove('bob')
  gossip(ada, bob, tv, box)
  t.alike([ada.names, box.names, bob.membership.isRemoved], ['ada box tv', 'ada box tv', true])
  t.alike([tv.reads(ada), box.reads(ada), bob.reads(ada)], [true, true, false])
  t.alike([!!tv.keys.epochs.current.readSecret, !!box.keys.epochs.current.readSecret], [true, false])
  t.is(membershipStatus(bob.membership)!.removed!.by, 'ada')
  tv.reopen()
  t.ok(tv.reads(ada))
})

test('a device takes the keys that it had with it, and no others', async (t) => {
  const stores = new Stores(t)
  const [ada] = stores.drive('ada', 'bob', 'tv:read-only', 'box:storage')
  ada.remove('box')
  t.alike(keyNames(ada), ['full', 'read-only'])
  const guest = stores.add('guest', issueKey(ada, 'read-only', NOW_MS))
  guest.hear(ada)
  t.ok(guest.reads(ada) && ada.membership.admits(guest.key, guest.membership.pass))
  t.absent(ada.membership.admits(createDevice().publicKey, guest.membership.pass), 'a pass is for one device')
  ada.remove('tv')
  t.alike([keyNames(ada), ada.membership.admits(guest.key, guest.membership.pass)], [['full'], false])
  t.is(issueKey(ada, 'full', NOW_MS), stores.keys.capability())
  ada.remove('bob')
  t.alike(keyNames(ada), [])
  t.is(await codeOf(() => keyIdentifier(ada).identifyKey(stores.keys.capability())), 'KEY_INVALID')
})

test('a later key opens all epochs, enrolls its device, and goes with that device', (t) => {
  const stores = new Stores(t)
  const [ada] = stores.drive('ada', 'bob', 'cyd')
  ada.remove('bob')
  ada.remove('cyd')
  const [key, other] = [issueKey(ada, 'full', NOW_MS), issueKey(ada, 'full', NOW_MS)]
  t.alike([key.length, issueKey(ada, 'storage', NOW_MS).length, parseKey(key).epoch], [109, 165, 1])
  const fay = stores.add('fay', key)
  gossip(ada, fay)
  t.alike([ada.names, fay.keys.epochs.later.length], ['ada fay', 2])
  const { id } = keyIdentifier(ada).identifyKey(key)
  ada.remove('fay')
  t.alike([keyIdentifier(ada).isKeyValid(id), keyIdentifier(ada).identifyKey(other).kind], [false, 'full'])
})

test('a removed device cannot mislead a device that joins with a later key', (t) => {
  const stores = new Stores(t)
  const [ada, bob] = stores.drive('ada', 'bob')
  ada.remove('bob')
  const fay = stores.add('fay', issueKey(ada, 'full', NOW_MS))
  bob.remove('ada')
  const [paper] = ada.membership.members().filter(({ kind }) => kind === 'key')
  bob.membership.change({ added: [paper] })
  fay.hear(bob)
  t.ok(fay.membership.isAwaited)
  gossip(fay, ada)
  t.is(fay.names, 'ada fay')
})

test('after two removals at once, a new secret is known to neither removed device', (t) => {
  const [ada, bob, cyd, dan] = new Stores(t).drive('ada', 'bob', 'cyd', 'dan')
  ada.remove('bob')
  cyd.remove('dan')
  dan.hear(ada)
  bob.hear(cyd)
  t.ok(dan.reads(ada) && bob.reads(cyd))
  gossip(ada, bob, cyd, dan)
  t.alike([ada.names, ada.reads(cyd), bob.reads(ada), dan.reads(ada)], ['ada cyd', true, false, false])
})

test('of two that remove each other the first stays, until the user follows the other', async (t) => {
  const [ada, bob, cyd] = new Stores(t).drive('ada', 'bob', 'cyd')
  ada.remove('bob')
  bob.remove('ada')
  cyd.hear(bob)
  gossip(ada, bob, cyd)
  t.alike([ada.names, cyd.names], ['ada cyd', 'bob cyd'])
  t.ok(membershipWarnings(cyd.membership, NOW_MS)[0].includes('dfs devices follow'))
  t.is(await codeOf(() => ada.follow(bob)), 'EINVAL')
  cyd.follow(ada)
  gossip(ada, bob, cyd)
  t.alike([ada.names, cyd.names, bob.reads(cyd)], ['ada cyd', 'ada cyd', false])
})

test('a rival is kept however its records arrive, and is followed only for the members that were confirmed', async (t) => {
  const stores = new Stores(t)
  const names = (members: { name: string }[]) => members.map(({ name }) => name).sort()
  for (const path of ['itself', 'a new key', 'a member', 'a backup'] as const) {
    const [ada, bob, cyd, box] = stores.drive('ada', 'bob', 'cyd', 'box:storage')
    ada.remove('bob')
    cyd.hear(ada)
    bob.db.setMeta('device_name', 'ada')
    bob.remove('ada')
    const device = {
      itself: bob.key,
      'a new key': createDevice().publicKey,
      'a member': box.key,
      'a backup': undefined,
    }[path]
    const offer = () =>
      cyd.membership.merge(
        bob.membership.records.map(({ bytes }) => bytes),
        device && { device },
      )
    offer()
    if (path !== 'a new key') cyd.reopen()
    const id = encodeZ32(device ?? bob.key)
    const who = {
      itself: 'removed device that joined as bob',
      'a new key': 'unknown',
      'a member': 'the device that joined as box',
      'a backup': 'removed device that joined as bob',
    }
    t.ok(membershipWarnings(cyd.membership, NOW_MS)[0].includes(who[path]), path)
    const plan = planFollow(cyd.membership, id)
    t.alike([plan.leaving, plan.returning, plan.joining].map(names), [['ada'], ['bob'], []])
    t.is(await codeOf(() => followDevice(cyd.membership, id)), 'EPERM')
    invite(stores, bob, 'puppet')
    offer()
    t.is(await codeOf(() => followDevice(cyd.membership, id, { confirmed: plan.toConfirm })), 'EPERM')
    const { joining, toConfirm } = planFollow(cyd.membership, id)
    t.alike([names(joining), cyd.names], [['puppet'], 'ada box cyd'])
    const former = cyd.membership.records.map(({ bytes }) => bytes)
    followDevice(cyd.membership, id, { confirmed: toConfirm })
    cyd.membership.merge(former, { device: cyd.key })
    cyd.reopen()
    t.alike([cyd.membership.standing.includes(bob.key), cyd.membership.rivals], [true, []])
  }
})

test('a thief has removed everybody: the owner removes it on one device, and the rest follow', (t) => {
  const [ada, bob, cyd] = new Stores(t).drive('ada', 'bob', 'cyd')
  bob.remove('ada')
  bob.remove('cyd')
  gossip(ada, bob, cyd)
  t.ok(ada.membership.isRemoved && cyd.membership.isRemoved)
  ada.remove('bob')
  cyd.hear(ada)
  cyd.follow(ada)
  gossip(ada, bob, cyd)
  t.alike(
    [ada.names, cyd.names, cyd.reads(ada), bob.reads(ada), keyNames(ada)],
    ['ada cyd', 'ada cyd', true, false, []],
  )
})

test('what a thief adds through a device that is away does not count, and that device repeats its own removal', (t) => {
  const stores = new Stores(t)
  const [ada, bob, cyd, tv] = stores.drive('ada', 'bob', 'cyd', 'tv:read-only', 'dan', 'eve')
  const certified = stores.add('certified')
  cyd.meet(certified)
  ada.remove('bob')
  bob.remove('eve')
  const invited = invite(stores, bob, 'invited')
  cyd.hear(bob)
  cyd.remove('dan')
  gossip(ada, cyd, tv)
  t.alike([ada.names, cyd.names], ['ada cyd eve tv', 'ada cyd eve tv'])
  t.ok(membershipWarnings(cyd.membership, NOW_MS).some((text) => text.endsWith('members again: eve')))
  for (const store of [bob, certified, invited]) store.hear(cyd)
  t.alike([bob.reads(cyd), certified.reads(cyd), invited.reads(cyd), tv.reads(cyd)], [false, false, false, true])
})

test('a device that a thief has certified does not stay because another removal lists it', (t) => {
  const stores = new Stores(t)
  const [ada, , cyd] = stores.drive('ada', 'bob', 'cyd', 'dan')
  const puppet = stores.add('puppet')
  cyd.meet(puppet)
  ada.remove('bob')
  cyd.remove('dan')
  gossip(ada, cyd, puppet)
  t.alike([cyd.names, puppet.reads(cyd)], ['ada cyd', false])
})

test('the copy of a store enrolls itself, and its removal ends the original', (t) => {
  const stores = new Stores(t)
  const [ada, , cyd] = stores.drive('ada', 'bob', 'cyd')
  ada.remove('bob')
  const copy = stores.add('copy', undefined, anotherDevice(cyd.device, newIncarnation(), newIncarnation()))
  gossip(ada, copy)
  t.is(ada.names, 'ada copy cyd')
  ada.remove('copy')
  t.is(ada.names, 'ada')
})

test('a thief that uses up the room for records can still be removed', async (t) => {
  const [ada, bob] = new Stores(t).drive('ada', 'bob', 'cyd')
  ada.remove('cyd')
  bob.hear(ada)
  const add = (bytes: number) => {
    const knows = Array.from({ length: Math.floor(bytes / 32) }, () => bob.key)
    bob.membership.change({ added: [{ key: createDevice().publicKey, role: 'full', kind: 'added', name: 'x', knows }] })
  }
  t.is(await codeOf(() => add(MAX_MEMBERSHIP_BYTES)), 'ENOSPC')
  add(MAX_MEMBERSHIP_BYTES * 0.8 - bob.membership.records[0].bytes.length - 500)
  ada.hear(bob)
  ada.remove('bob')
  t.is(ada.names, 'ada')
})

test('honest records never use up the room for a removal', async (t) => {
  const stores = new Stores(t)
  const [ada, bob, cyd, box, old, dan] = stores.drive('ada', 'bob', 'cyd', 'box:storage', 'old', 'dan')
  const end = { incarnation: newIncarnation(), seq: 7, hash: Buffer.alloc(32) }
  ada.remove('old', { ends: [end] })
  const [early, key, ownKey] = [ada.keys.epochs.current, issueKey(ada, 'full', 0), issueKey(ada, 'full', 0)]
  gossip(ada, bob, cyd, box, dan, stores.add('eve', ownKey))
  fillRecords(ada)
  t.is(await codeOf(() => issueKey(ada, 'full', 0)), 'ENOSPC')
  gossip(ada, bob, cyd, box)
  const replayed = ada.membership.records.map(({ bytes }) => bytes)
  cyd.remove('dan', { isRepeated: true })
  t.is(cyd.membership.standing.generation, 0, 'a repeated removal is no checkpoint while the reserve lasts')

  ada.remove('bob', { ends: [{ ...end, seq: 3 }] })
  t.alike([ada.membership.records.length, ada.membership.standing.generation], [1, 1])
  const fay = stores.add('fay', key)
  ada.reopen()
  gossip(ada, bob, cyd, box, old, dan, fay)
  for (const store of [ada, cyd, box, fay]) {
    const { digest } = store.membership
    store.membership.merge(replayed.slice(0, 2))
    t.alike([store.names, store.reads(ada), store.membership.digest], ['ada box cyd eve fay', true, digest])
    t.is(store.membership.standing.endOf(end.incarnation)?.seq, 7)
  }
  t.alike([bob.reads(ada), old.reads(ada), dan.reads(ada)], [false, false, false])
  t.ok(fay.keys.epochs.find(early.id, 0) && issueKey(ada, 'full', 0))
  for (const store of [ada, cyd, box]) fay.meet(store)
  const eve = fay.membership.members().filter(({ name }) => name === 'eve')
  t.is(fay.membership.plan({ removed: eve }).removed.length, 2, 'a later member knows which key a device has')

  fillRecords(ada, 1)
  cyd.hear(ada)
  cyd.remove('eve', { isRepeated: true })
  gossip(ada, cyd, box, fay)
  t.alike([box.names, box.membership.standing.generation, box.reads(cyd)], ['ada box cyd fay', 2, true])
})

test('a removal that cannot be stored changes no key', async (t) => {
  const [ada] = new Stores(t).drive('ada', 'bob')
  ada.db.sql.pragma('query_only = ON')
  await t.exception(async () => ada.remove('bob'), /readonly/)
  t.alike([ada.names, ada.keys.epochs.later, ada.membership.digest], ['ada bob', [], undefined])
  ada.db.sql.pragma('query_only = OFF')
})

test('any removals and invitations settle, and no device that stays uses a secret of one that is gone', async (t) => {
  const stores = new Stores(t)
  const step = fc.tuple(fc.constantFrom('remove', 'invite', 'hear', 'hear'), fc.nat(20), fc.nat(20))
  await fc.assert(
    fc.property(fc.array(step, { minLength: 3, maxLength: 12 }), (steps) => {
      const all = stores.drive('a', 'b', 'c', 'd', 'e')
      for (const [action, i, j] of steps) {
        const [one, other] = [all[i % all.length], all[j % all.length]]
        if (action === 'hear') one.hear(other)
        else if (one.membership.isRemoved || one === other) continue
        else if (action === 'remove' && one.names.split(' ').includes(other.name)) one.remove(other.name)
        else if (action === 'invite' && one.membership.digest) all.push(invite(stores, one, `n${all.length}`))
      }
      gossip(...all)
      for (const one of all.filter(({ membership }) => membership.digest && !membership.isRemoved)) {
        for (const other of all) {
          const isSameSide = other.membership.digest!.equals(one.membership.digest!)
          const isMember = one.membership.standing.includes(other.key)
          if (isSameSide || !isMember) assert.equal(other.reads(one), isMember, `${other.name} reads ${one.name}`)
          if (!isSameSide) assert.ok(one.membership.rivals.length + other.membership.rivals.length > 0)
        }
      }
    }),
    { numRuns: Number(process.env.RUNS ?? 40) },
  )
  t.pass()
})

test('a record is refused if it was changed, or is malformed', async (t) => {
  const [ada, bob] = new Stores(t).drive('ada', 'bob')
  ada.remove('bob')
  const [record] = ada.membership.records
  const { driveId, authoritySecretKey } = ada.keys
  t.is(readRecord(record.bytes, driveId)!.id, record.id)
  for (let at = 0; at < record.bytes.length; at += 7) {
    const changed = Buffer.from(record.bytes)
    changed[at] ^= 1
    assert.equal(readRecord(changed, driveId) ?? readRecord(record.bytes.subarray(0, at), driveId), undefined)
  }
  t.absent(readRecord(signRecord(record, bob.device.secretKey, authoritySecretKey!).bytes, driveId), 'another author')
  t.absent(readRecord(signRecord(record, ada.device.secretKey, bob.device.secretKey).bytes, driveId), 'no full key')
  await fc.assert(
    fc.property(fc.nat(record.bytes.length - 129), fc.uint8Array({ minLength: 1, maxLength: 80 }), (at, junk) => {
      const bytes = Buffer.concat([record.bytes.subarray(0, at), junk, record.bytes.subarray(at)])
      return !readRecord(bytes, driveId)
    }),
    { numRuns: 100, seed: 1 },
  )
  t.absent(bob.membership.merge([Buffer.from('nonsense')]))
})
