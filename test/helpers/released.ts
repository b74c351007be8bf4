/** The data of all releases, and the program of the last one, from test/fixtures. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { Assert } from 'brittle'
import { Drive, type OpenOptions } from '../../lib/drive.js'
import type { CausalEngine } from '../../lib/order/causal/engine.js'
import type { StoragePeer } from '../../lib/storage-peer/storage-peer.js'
import { TestDevice } from './devices.js'
import { listingOf } from './listing.js'
import { linkModules, RELEASED_MODULES } from './modules.js'
import { must, REPOSITORY } from './run.js'
import { scratchDir } from './scratch.js'
import { Device } from './storing.js'
import { until } from './until.js'

/** For each release, oldest first, a time for `setClock` that is shortly after its stores were written. */
export const FIXTURE_TIMES = {
  c1b247c: '2026-12-27T00:00Z',
  '2c43fe2': '2026-12-27T00:00Z',
  '9a4394ee': '2026-12-31T00:00Z',
  dfdd1394: '2027-01-02T00:00Z',
  '02e6595a': '2027-01-04T12:00Z',
  a25054bb: '2027-01-05T19:00Z',
}
export type Release = keyof typeof FIXTURE_TIMES
export const RELEASES = Object.keys(FIXTURE_TIMES) as Release[]
export const LAST_RELEASE = RELEASES[RELEASES.length - 1]

/** Options that also open the stores whose key files have a passphrase. */
export const WITH_PASSPHRASE = { passphrase: async (): Promise<Buffer> => Buffer.from('correct horse') }

export function fixtureOf(release: string, name: string): string {
  return join(REPOSITORY, 'test/fixtures', release, name)
}

/** Unpacks an archive of a release into a scratch folder, which it returns. */
export async function unpacked(t: Assert, release: string, name: string): Promise<string> {
  const dir = scratchDir(t)
  await must('tar', ['-xJf', fixtureOf(release, name), '-C', dir])
  return dir
}

/** Also sets the clock to the time of the release's stores. */
export function unpackedInItsTime(t: Assert, release: Release, name: string): Promise<string> {
  setClock(t, FIXTURE_TIMES[release])
  return unpacked(t, release, name)
}

/**
 * Unpacks a release and returns the path of its executable. The release has its own addon, but uses the current
 * node_modules. The fixtures have no program from before release 1.2.
 */
export async function releasedDfs(t: Assert, release: string = LAST_RELEASE): Promise<string> {
  const dir = await unpacked(t, release, 'dfs.tar.xz')
  linkModules(dir, RELEASED_MODULES)
  return join(dir, 'dist/bin/dfs.js')
}

/**
 * A device whose commands and daemon are those of a release. Use it like any other TestDevice. To upgrade it,
 * stop its daemon and continue with `device.with(DFS)`.
 */
export async function releasedDevice(t: Assert, name: string, release: Release = LAST_RELEASE): Promise<TestDevice> {
  return new TestDevice(t, name, {}, await releasedDfs(t, release))
}

/** Reads a listing (listing.ts) that a release has recorded. */
export function recordedListing(...path: string[]): string[] {
  return readFileSync(join(...path), 'utf8')
    .trimEnd()
    .split('\n')
}

/** Waits briefly, because a file shows its old contents until the new ones have arrived. Reports only the lines that differ. */
export async function checkListing(t: Assert, drive: Drive, expected: string[]): Promise<void> {
  let found: string[] = []
  const isExpected = async () => isDeepStrictEqual((found = await listingOf(drive)), expected)
  await until('the tree is as expected', isExpected, { limitMs: 20_000 }).catch((error: Error) => t.fail(error.message))
  const missing = expected.filter((line) => !found.includes(line))
  const extra = found.filter((line) => !expected.includes(line))
  t.alike({ missing, extra }, { missing: [], extra: [] }, `the tree of ${drive.deviceName}`)
}

/** Opens a store of an archive without a network, and checks that it shows what the release showed. */
export async function openedAlone(t: Assert, dir: string, name: string, options?: OpenOptions): Promise<Drive> {
  const drive = await Drive.open(join(dir, name), options)
  t.teardown(() => drive.close(), { force: true, order: -1 })
  await checkListing(t, drive, recordedListing(dir, `${name}.txt`))
  return drive
}

/** Starts the devices of an archive without connecting them, and checks that each shows what the release showed. */
export async function startApart(t: Assert, dir: string, ...names: string[]): Promise<Device[]> {
  const devices: Device[] = []
  for (const name of names) {
    const device = await new Device(t, join(dir, name)).start()
    await checkListing(t, device.drive, recordedListing(dir, `${name}.txt`))
    devices.push(device)
  }
  return devices
}

export function connectAll(devices: Device[]): void {
  for (const [i, device] of devices.entries())
    for (const other of devices.slice(0, i)) device.swarm.net.addPeer(other.address)
}

/** On a copied store, this waits ten seconds unless another device is connected. */
export async function checkData(t: Assert, ...stores: (Drive | StoragePeer)[]): Promise<void> {
  for (const { problems } of await Promise.all(stores.map((store) => store.fsck({ data: true })))) t.alike(problems, [])
}

/** The entries that are not final. */
export function unstableOf(drive: Drive): CausalEngine['timeline']['tail'] {
  return (drive.engine as CausalEngine).timeline.tail
}

/** Sets this process's clock for the rest of a test, so that the history in a fixture never passes its retention. */
export function setClock(t: Assert, time: string): void {
  const { now } = Date
  const offsetMs = Date.parse(time) - now()
  Date.now = () => now() + offsetMs
  t.teardown(
    () => {
      Date.now = now
    },
    { force: true, order: Infinity },
  )
}
