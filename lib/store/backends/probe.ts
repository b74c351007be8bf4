/** Tests a back end by storing, reading and removing a small object, so that a misconfiguration shows at once. */
import { randomBytes } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fail } from '../../errors.js'
import type { SegmentObject } from '../object-table.js'
import { faultOf, type Credentials } from './backend.js'
import { loadModule, parseAddress } from './load.js'
import { namesAt } from './missing-objects.js'
import { retrying } from './retry.js'
import { localTempFolder } from '../../util/own-mounts.js'

/** How long to retry if the provider is busy. */
const TRY_MS = 10_000

/** `notice`: see Backend.notice. `found`: the names of the objects that the back end already has. */
export interface Probed {
  notice: string | undefined
  found: Set<string>
}

/** Throws USAGE for an invalid address, EACCES if the credentials are refused, and EIO for other failures. */
export async function tryBackend(
  address: string,
  credentials: Credentials,
  objects: readonly SegmentObject[] = [],
  signal: AbortSignal = new AbortController().signal,
): Promise<Probed> {
  const url = parseAddress(address)
  const backend = await (await loadModule(url)).open(url, credentials)
  const dir = await mkdtemp(join(localTempFolder(), 'dfs-probe-'))
  const bytes = randomBytes(64)
  const name = `${randomBytes(8).toString('hex')}/${randomBytes(16).toString('hex')}`
  const persist = <T>(work: () => Promise<T>) => retrying(work, TRY_MS, signal)
  try {
    await writeFile(join(dir, 'probe'), bytes)
    await persist(async () => backend.begin?.(signal))
    await persist(() => backend.put(name, join(dir, 'probe'), bytes.length, signal))
    const found = await persist(() => backend.read(name, 16, 48, signal))
    await persist(() => backend.remove(name, signal))
    if (!found.equals(bytes.subarray(16)))
      throw new Error('the test data that was read back differs from the data that was written')
    return { notice: backend.notice, found: await persist(() => namesAt(backend, objects, signal)) }
  } catch (error) {
    throw fail(
      faultOf(error) === 'denied' ? 'EACCES' : 'EIO',
      `cannot use the back end: ${(error as Error).message}`,
      error,
    )
  } finally {
    await rm(dir, { recursive: true, force: true })
    await backend.close?.()
  }
}
