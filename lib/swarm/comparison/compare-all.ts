/** `dfs fsck --compare`: compares the tree with that of every other device that can read it, and repairs on request. */
import type { OnProgress, TreeComparison } from '../../api.js'
import { isDfsError } from '../../errors.js'
import type { Certificate } from '../../keys/certificate.js'
import { encodeZ32 } from '../../keys/zbase32.js'
import type { Differing } from '../../maintenance/comparison/tree-checks.js'
import { delay, within } from '../../util/wait.js'
import type { ReaderHost } from '../host.js'
import type { Mesh } from '../mesh/mesh.js'
import type { Peer } from '../messages.js'
import type { TreeComparer } from './tree-comparer.js'

/** How long to wait for a moment in which both devices have the same entries. */
const QUIET_MS = 60_000
/** How long a device may stay away while it reopens its drive after a repair. */
const REOPEN_MS = 300_000
const RETRY_MS = 250
const DAMAGED = "this device's own index is damaged; run the repair on a device where dfs fsck finds no problems"
const NO_PATHS: Differing = { paths: [], hasMore: false }

export interface CompareAllHost {
  readonly drive: ReaderHost
  readonly comparer: TreeComparer
  readonly mesh: Pick<Mesh, 'reach'>
  /** The kind of key that a connected device has. */
  kindOf(peer: Peer): string | undefined
}

export async function compareAll(
  host: CompareAllHost,
  repair: boolean | 'refused',
  onProgress?: OnProgress,
): Promise<TreeComparison[]> {
  const { members, device: self, replica } = host.drive
  const isReader = ({ device, role }: Certificate): boolean =>
    (host.kindOf(device.toString('hex')) ?? role) !== 'storage'
  const others = members.all().filter((one) => !one.device.equals(self.publicKey) && isReader(one))
  const results: TreeComparison[] = []
  for (const { device, name } of others) {
    const peer = device.toString('hex')
    if (replica.fencing.isAway(device) && host.kindOf(peer) === undefined) continue
    const report = (phase: string) => (): void =>
      onProgress?.({ phase: `${phase} ${name}`, done: results.length, total: others.length, unit: 'devices' })
    const found = await compare(host, peer, report('comparing with'), QUIET_MS)
    let repaired: Partial<Found> = {}
    if (repair && found.result === 'different')
      repaired = repair === 'refused' ? { reason: DAMAGED } : await repairPeer(host, peer, report('repairing'))
    results.push({ device: encodeZ32(device), name, ...found, ...repaired })
  }
  return results
}

type Found = Omit<TreeComparison, 'device' | 'name'>

/** `report` ends the wait by throwing. After a repair, the peer is expected to resync and to reconnect. */
async function compare(host: CompareAllHost, peer: Peer, report: () => void, waitMs: number): Promise<Found> {
  const {
    comparer,
    mesh,
    drive: { timers },
  } = host
  const isRepaired = waitMs === REOPEN_MS
  for (let endMs = timers.nowMs() + waitMs; ; await delay(timers, RETRY_MS)) {
    report()
    await mesh.reach([peer])
    const obstacle = comparer.obstacleTo(peer)
    if (obstacle && !isRepaired) return { result: 'skipped', ...NO_PATHS, reason: obstacle }
    const outcome = obstacle
      ? { reason: obstacle }
      : await reporting(host, report, comparer.compare(peer).catch(reasonOf))
    if (outcome === 'same') return { result: 'same', ...NO_PATHS }
    if (typeof outcome === 'object' && 'paths' in outcome) return { result: 'different', ...outcome }
    if (outcome === 'resyncing' && isRepaired) endMs = timers.nowMs() + waitMs
    if (timers.nowMs() < endMs && (typeof outcome === 'string' || isRepaired)) continue
    const reasons = {
      changing: 'the two devices never had the same changes; try again when both are idle',
      resyncing: 'it is resyncing',
    }
    return { result: 'skipped', ...NO_PATHS, reason: typeof outcome === 'string' ? reasons[outcome] : outcome.reason }
  }
}

async function repairPeer(host: CompareAllHost, peer: Peer, report: () => void): Promise<Partial<Found>> {
  const { keys, follower } = host.drive
  if (follower) return { reason: 'a drive with strong order cannot be repaired this way' }
  if (!keys.canWrite) return { reason: 'a repair has to be started on a device with the full key' }
  if (host.kindOf(peer) !== 'full') return { reason: 'a read-only device cannot save its versions' }
  const refusal = await reporting(host, report, host.comparer.requestRepair(peer).catch(reasonOf))
  if (refusal) return refusal
  const { result, reason } = await compare(host, peer, report, REOPEN_MS)
  if (result === 'same') return { result: 'repaired' }
  return {
    reason: reason ? `the repair has begun, but cannot be confirmed: ${reason}` : 'it still differs after a resync',
  }
}

function reasonOf(error: unknown): { reason: string } {
  if (!isDfsError(error)) throw error
  return { reason: error.message }
}

/** Calls `report` regularly until `work` has settled. */
async function reporting<T>({ drive }: CompareAllHost, report: () => void, work: Promise<T>): Promise<T> {
  const settled = work.then(
    () => true,
    () => true,
  )
  while (!(await within(RETRY_MS, settled, drive.timers))) report()
  return work
}
