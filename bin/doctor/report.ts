/** The file that `dfs doctor --report` writes. It names each field that it includes, so that nothing private gets in. */
import { writeFileSync } from 'node:fs'
import { availableParallelism, totalmem } from 'node:os'
import { resolve } from 'node:path'
import { Client } from '../../lib/client/client.js'
import { codeOf, fail } from '../../lib/errors.js'
import { FaultLog } from '../../lib/faults/fault-log.js'
import { SETTINGS } from '../../lib/tree/settings.js'
import { runningProgram } from '../../lib/util/program.js'
import { within } from '../../lib/util/wait.js'
import { DAEMON_WAIT_MS, type Check } from './checks.js'

/** Returns the absolute path of the file. Throws EEXIST or EIO. */
export async function writeReport(
  file: string | undefined,
  store: string,
  system: object,
  checks: Check[],
): Promise<string> {
  const time = new Date().toISOString()
  const log = new FaultLog(store)
  const { restarts, suspended } = log.status()
  const report = {
    time,
    system: { ...system, program: await runningProgram(), processors: availableParallelism(), memoryBytes: totalmem() },
    // The texts of the checks may contain addresses.
    checks: Object.fromEntries(checks.map(({ name, result }) => [name, result])),
    drive:
      (await within(
        DAEMON_WAIT_MS,
        askDaemon(store).catch(() => undefined),
      )) ?? null,
    restarts,
    suspended,
    faults: log.faults,
  }
  const path = resolve(file ?? `dfs-report-${time.slice(0, 19).replaceAll(':', '')}.json`)
  try {
    writeFileSync(path, `${JSON.stringify(report, null, 2)}\n`, { flag: 'wx' })
  } catch (error) {
    const code = codeOf(error)
    throw fail(
      code === 'EEXIST' ? code : 'EIO',
      `cannot create ${path} (${code}); choose another file with --report FILE`,
    )
  }
  return path
}

async function askDaemon(store: string): Promise<object | undefined> {
  const client = await Client.connect(store)
  if (!client) return undefined
  try {
    const status = await client.status()
    const { keyKind, files, logicalBytes, chunks, cache, disk, log, rssBytes, verdict } = status
    const settings = keyKind === 'storage' ? [] : await client.config()
    return {
      // The name of an ordering mode may go on with the addresses of a cluster.
      order: /^[a-z]*/.exec(status.order)![0],
      settings: Object.fromEntries(
        settings.filter(({ name }) => name in SETTINGS).map(({ name, value }) => [name, value]),
      ),
      findings: verdict && [verdict, ...verdict.others].map(({ code }) => code),
      drivers: status.mountpoints.map(({ driver }) => driver),
      peers: status.peers.map(({ role }) => role),
      backups: status.backups?.length,
      hasBackend: status.backend !== undefined,
      ...{ keyKind, files, logicalBytes, chunks, cache, disk, log, rssBytes },
    }
  } finally {
    await client.close()
  }
}
