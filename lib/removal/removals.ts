/** Carries out the user's request to remove a device or a key, and explains beforehand what it will do. */
import { FORMER_MEMBERS, type MemberName, type RemovalPlan, type RemoveOptions } from '../api/members.js'
import type { Backups } from '../backup/backups.js'
import { fail } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Mailboxes } from '../mailbox/mailboxes.js'
import { nameOf } from '../membership/member-keys.js'
import type { Membership } from '../membership/membership.js'
import { isGenerationMark, type Member } from '../membership/record.js'
import { keysOf, type Plan } from '../membership/removal-plan.js'
import { hex } from '../membership/standing.js'
import type { OrderServices } from '../order-services/order-services.js'
import { deviceKey, type DrivePlacement } from '../placement/drive-placement.js'
import type { Replica } from '../replica/replica.js'
import { listOf } from '../status/wording.js'
import type { Tiering } from '../store/backends/tiering.js'
import type { DriveNetwork } from '../swarm/host.js'
import { isSameName } from '../util/typed-name.js'
import { checkOlderKeepers, type OlderKeepersHost } from './older-keepers.js'

const MIN_ID_CHARS = 4
const ID_CHARS = 52
const HAS_MORE = 'may have changes from the removed device that this one lacks.'
const DISCARDS =
  'The removal discards them, even files that were saved before the loss. To keep them, first run dfs here and there ' +
  'until dfs status says "Up to date".'

export interface RemovalHost extends OlderKeepersHost {
  readonly keys: DriveKeys
  readonly device: { readonly publicKey: Buffer }
  readonly membership: Membership
  readonly replica: Replica
  readonly placement: Pick<DrivePlacement, 'copies'>
  readonly order: Pick<OrderServices, 'checkRemoval' | 'remove'>
  readonly tiering: Pick<Tiering, 'status'>
  readonly backupJobs: Pick<Backups, 'list'>
  readonly mailboxJobs: Pick<Mailboxes, 'list' | 'checkRemoval'>
  readonly network: Pick<DriveNetwork, 'peers' | 'indirect'> | null
}

export async function planRemoval(host: RemovalHost, id: string, options: RemoveOptions = {}): Promise<RemovalPlan> {
  const { placement, order, replica } = host
  const plan = checked(host, id, options)
  const { removed, staying, unvouched } = plan
  const going = keysOf(removed)
  const orderNotices = await order.checkRemoval(deviceKeysOf(removed), options)
  replica.journal.end()
  const onlyThere =
    deviceKeysOf(removed).length === 0
      ? { files: 0, paths: [] }
      : await placement.copies.missingFrom(placement.copies.remaining().filter(({ key }) => !going.has(hex(key))))
  return {
    removed: removed.map((member) => described(host, member)),
    staying: staying.map((member) => described(host, member)),
    added: unvouched.map((member) => described(host, member)),
    onlyThere,
    notices: [
      ...earlierRemovals(plan),
      ...deviceNotices(host, removed, staying),
      ...checkOlderKeepers(host, plan, options.isForced),
      ...orderNotices,
      ...(deviceKeysOf(removed).length > 0 ? host.mailboxJobs.checkRemoval(deviceKeysOf(removed), options) : []),
      ...credentialNotices(host, removed),
    ],
  }
}

export async function removeDevice(host: RemovalHost, id: string, options: RemoveOptions = {}): Promise<MemberName[]> {
  const { replica, order } = host
  const { removed, staying } = checked(host, id, options)
  const names = removed.map((member) => described(host, member))
  await order.checkRemoval(deviceKeysOf(removed), options)
  if (deviceKeysOf(removed).length > 0) host.mailboxJobs.checkRemoval(deviceKeysOf(removed), options)
  checkOlderKeepers(host, { removed, staying }, options.isForced)
  const remove = (): void => replica.remove(targetsOf(host, id, options), { keep: staying.map(({ key }) => key) })
  await order.remove(deviceKeysOf(removed), remove, options)
  await replica.journal.durable()
  return names
}

function checked(host: RemovalHost, id: string, options: RemoveOptions): Plan {
  const { membership, replica } = host
  const keep = options.keep?.map((one) => deviceKey(one))
  const removed = targetsOf(host, id, options)
  const target = removed.find(({ key }) => keep?.some((kept) => kept.equals(key)))
  if (target) throw fail('EINVAL', `${target.name} cannot both stay and be removed`)
  const ends = replica.engine.ownLog ? replica.removedLogs.heads() : []
  const planFor = (kept: Buffer[] | undefined): Plan => membership.plan({ removed, keep: kept, ends })
  const plan = planFor(keep)
  if (id !== FORMER_MEMBERS || keep) return plan
  // Any other device has joined with a former key.
  const isOwn = ({ key, kind }: Member): boolean =>
    key.equals(host.device.publicKey) ||
    membership.isolation.hasEnrolled(key) ||
    (kind === 'key' && membership.standing.member(key) !== undefined)
  const unvouched = [...plan.unvouched, ...plan.staying.filter((one) => !isOwn(one))]
  return { ...planFor(plan.staying.filter(isOwn).map(({ key }) => key)), unvouched }
}

/** Starts with the member that `id` names. */
function targetsOf(host: RemovalHost, id: string, options: RemoveOptions): Member[] {
  const { keys, device, membership, replica } = host
  if (!keys.canWrite) throw fail('KEY_KIND', 'removing a device requires a device with the full key')
  replica.journal.check()
  if (id === FORMER_MEMBERS) return formerMembers(host)
  const former = formerDevice(host, id)
  const target = former ?? memberOf(host, deviceKey(id))
  if (target.key.equals(device.publicKey))
    throw fail('EINVAL', 'a device cannot remove itself; run dfs discard here, or remove it on another device')
  if (replica.removedLogs.hasRejectedBesides(former?.key) && !membership.isRemoved && !options.isForced)
    throw fail(
      'EBUSY',
      'this device has changes that a removed device made after its removal, and another removal would accept them; ' +
        'sync with the device that removed it first, or use --force',
    )
  const originals = originalsOf(host, target)
  const isCopyOfThis = originals.some(({ key }) => key.equals(device.publicKey))
  if (isCopyOfThis && !options.isForced)
    throw fail(
      'EINVAL',
      `${target.name} says that it is a copy of this store and has this device's key; remove it on another device, or use --force if that is not true`,
    )
  const going = isCopyOfThis ? [] : originals.filter(({ key }) => !options.keep?.includes(encodeZ32(key)))
  return [target, ...going].map((member) => withKeyKind(host, member))
}

/**
 * A thief can remove its own device and leave its keys valid. Such a device can be removed again, as long as any member
 * would go with it. It is in no list, so `given` may also be its name or the beginning of its id.
 */
function formerDevice({ membership }: RemovalHost, given: string): Member | undefined {
  // A thief could give a device the id of another as its name.
  const mayBeName = given.length < ID_CHARS
  const isGiven = ({ key, name }: Member): boolean =>
    (mayBeName && isSameName(name, given)) || (given.length >= MIN_ID_CHARS && encodeZ32(key).startsWith(given))
  const isUnfinished = (one: Member): boolean =>
    membership.isRemoved ||
    membership.standing.removalOf(one.key)!.author.equals(one.key) ||
    membership.plan({ removed: [one] }).removed.length > 1
  return membership.formerDevices().filter(isGiven).find(isUnfinished)
}

/** The devices come first. */
function formerMembers({ membership }: RemovalHost): Member[] {
  const { isolation } = membership
  if (isolation.isRejoining)
    throw fail('EBUSY', 'this device is rejoining the other devices; to cancel that, stop dfs and start it again')
  if (!isolation.isActive) throw fail('EINVAL', 'this device is not isolated; use dfs devices remove DEVICE')
  const former = membership.members().filter(({ key }) => isolation.isFormer(key))
  return former.sort((a, b) => Number(a.kind === 'key') - Number(b.kind === 'key'))
}

function memberOf({ membership, network, replica }: RemovalHost, key: Buffer): Member {
  const member = membership.members().find((one) => one.key.equals(key))
  if (member) return member
  // A thief may have removed itself together with this device.
  const former = membership.isRemoved ? replica.members.author(key) : undefined
  if (former) return { key, role: former.role, kind: 'certified', name: former.name, knows: [] }
  if (membership.standing.removalOf(key)) throw fail('ENOENT', 'that device or key has already been removed')
  const guest = network?.peers().find((peer) => peer.device === encodeZ32(key))
  if (guest) return { key, role: guest.keyKind ?? 'read-only', kind: 'certified', name: guest.name, knows: [] }
  throw fail(
    'ENOENT',
    'no device or key of the drive has that id. To lock out a guest that is not connected, remove its key; dfs devices --keys lists them',
  )
}

/** A store that was copied or restored has the key of the device that it came from. Only its own word says so. */
function originalsOf({ membership, replica }: RemovalHost, target: Member): Member[] {
  const members = new Map(membership.members().map((member) => [encodeZ32(member.key), member]))
  const found = new Map([[encodeZ32(target.key), target]])
  for (const { key } of found.values())
    for (const id of replica.settings.ofDevice(key, 'copy-of')?.split(' ') ?? [])
      if (members.has(id) && !found.has(id)) found.set(id, members.get(id)!)
  return [...found.values()].slice(1)
}

/** A guest keeps the key that it joined with, whatever role it was given. */
function withKeyKind({ replica }: RemovalHost, member: Member): Member {
  const hasReadKey = member.role === 'storage' && replica.settings.ofDevice(member.key, 'key-kind') === 'read-only'
  return hasReadKey ? { ...member, role: 'read-only' } : member
}

function deviceKeysOf(members: readonly Member[]): Buffer[] {
  return members.filter(({ kind }) => kind !== 'key').map(({ key }) => key)
}

/** With its present name. */
function described({ replica }: RemovalHost, member: Member): MemberName {
  return { ...nameOf(member), name: replica.members.get(member.key)?.name ?? member.name }
}

function earlierRemovals({ counting, removed }: Plan): string[] {
  const going = keysOf(removed)
  const names = counting.flatMap((record) =>
    going.has(hex(record.author))
      ? record.removed.filter(({ key }) => !isGenerationMark(key)).map(({ name }) => name)
      : [],
  )
  return names.length > 0
    ? [`These members were removed earlier by a device that you are removing, and stay removed: ${listOf(names)}.`]
    : []
}

function deviceNotices(host: RemovalHost, removed: readonly Member[], staying: readonly Member[]): string[] {
  const { device, replica, network } = host
  const peers = network?.peers() ?? []
  const peerOf = (key: Buffer): (typeof peers)[number] | undefined =>
    peers.find((peer) => peer.device === encodeZ32(key))
  const others = staying.filter(({ key, kind }) => kind !== 'key' && !key.equals(device.publicKey))
  const namesOf = (members: readonly Member[]): string[] => members.map((member) => described(host, member).name)
  const connected = new Set([...peers, ...(network?.indirect() ?? [])].map((one) => one.device))
  const isAbsent = ({ key }: Member): boolean => !connected.has(encodeZ32(key)) && !replica.settings.isDiscarded(key)
  const absent = namesOf(others.filter(isAbsent))
  const guests = peers
    .filter(({ role, device: id }) => role === 'guest' && !removed.some(({ key }) => encodeZ32(key) === id))
    .filter(({ keyKind }) => removed.some(({ kind, role }) => kind === 'key' && role === keyKind))
    .map(({ name }) => name)
  const wrote = removed.some(({ kind, role }) => kind !== 'key' && role === 'full') && replica.engine.ownLog
  const mayHaveMore = (role: Member['role']): string[] =>
    wrote && !host.membership.isolation.isActive
      ? namesOf(others.filter((one) => one.role === role && (isAbsent(one) || peerOf(one.key)?.owedFromPeer)))
      : []
  const about = (names: string[], text: string): string[] =>
    names.length > 0 ? [`${listOf(names, names.length)}: ${text}`] : []
  return [
    ...about(absent, 'not connected. A device goes on trusting the removed one until it has connected to a member.'),
    ...about(mayHaveMore('storage'), `${HAS_MORE} You can get those files later, with dfs devices recover.`),
    ...about(mayHaveMore('full'), fateOfLateFiles(replica, 'It will move those files into a folder named recovered.')),
    ...about(
      mayHaveMore('read-only'),
      fateOfLateFiles(replica, 'It will keep those files, and name them in its status.'),
    ),
    ...(absent.length > 0 && keysOf(removed).has(hex(host.keys.driveId))
      ? [
          'If a device has joined through one of those and is not listed here, it loses its membership. To keep it, sync first.',
        ]
      : []),
    ...about(guests, 'a guest whose key may end. To keep it, enroll it first with dfs devices add.'),
  ]
}

function credentialNotices({ tiering, backupJobs, mailboxJobs }: RemovalHost, removed: readonly Member[]): string[] {
  if (deviceKeysOf(removed).length === 0) return []
  const addresses = [
    tiering.status()?.address,
    ...[...backupJobs.list(), ...mailboxJobs.list()].map(({ address }) => address),
  ]
  const known = addresses.filter((address) => typeof address === 'string' && !address.startsWith('/'))
  return [
    'Replace the other credentials that were on the device: access keys of back ends, backups and mailboxes' +
      `${known.length > 0 ? ` (this device uses ${known.join(', ')})` : ''}, tokens for other devices, and passwords in the drive's files.`,
  ]
}

function fateOfLateFiles({ settings }: Replica, ifKept: string): string {
  if (settings.get('late-files') === 'keep') return `${HAS_MORE} ${ifKept}`
  return `${HAS_MORE} ${DISCARDS} Or have them moved into a folder, with dfs config set late-files keep.`
}
