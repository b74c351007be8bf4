/** npm run bench -- changes: measures the listing of recent changes after a large import. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { parseArgs } from 'node:util'
import { Drive } from '../../lib/drive.js'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import { ServedNetwork } from '../../lib/service/network.js'
import { sleep } from '../helpers/run.js'
import { fillDrive } from './large-drive.js'

const HELP = `npm run bench -- changes [OPTION...]
  --files N  the number of files in the import (1000000)
  --away     a second device is offline meanwhile, so that no change is final`
/** Long enough to begin another change. */
const PAUSE_MS = 3000
const ROUNDS = 3

const { values } = parseArgs({
  options: {
    files: { type: 'string', default: '1000000' },
    away: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
})
if (values.help) {
  console.log(HELP)
  process.exit(0)
}

async function addAbsentDevice(drive: Drive, store: string): Promise<void> {
  await ServedNetwork.start(drive, { peers: [], discovery: [], host: '127.0.0.1' }, { onNotice() {} })
  const peers = [`127.0.0.1:${(await drive.network!.status())!.port}`]
  await prepareJoin(store, await drive.key('full'), { deviceName: 'away', peers })
  await finishJoin(store, { network: { dht: false, mdns: false } })
}

async function measure(title: string, rounds: number, work: () => Promise<string>): Promise<void> {
  const stalls = monitorEventLoopDelay()
  const times: string[] = []
  let outcome = ''
  stalls.enable()
  for (let round = 0; round < rounds; round++) {
    const [begunMs, cpu] = [performance.now(), process.cpuUsage()]
    outcome = await work()
    const { user, system } = process.cpuUsage(cpu)
    times.push(`${Math.round(performance.now() - begunMs)} ms (CPU ${Math.round((user + system) / 1000)})`)
  }
  stalls.disable()
  console.log(`${title}: ${times.join(', ')}; longest stall ${Math.round(stalls.max / 1e6)} ms; ${outcome}`)
}

const dir = mkdtempSync(join(tmpdir(), 'dfs-bench-'))
const drive = await Drive.create(join(dir, 'store'))
try {
  const step = async (work: () => Promise<unknown>): Promise<void> => {
    await work()
    await drive.sync()
    await sleep(PAUSE_MS)
  }
  await drive.setConfig('retention', '30d')
  if (values.away) await addAbsentDevice(drive, join(dir, 'away'))
  await step(() => drive.mkdir('/notes').then(() => drive.fs.writeFile('/notes/before', 'text')))
  await step(() => fillDrive(drive, Number(values.files)))
  await step(() => drive.fs.writeFile('/notes/after', 'text'))
  for (const path of ['/', '/notes', '/photos'])
    await measure(`list ${path}`, ROUNDS, async () => `${(await drive.recentChanges(path)).changes.length} changes`)
  const { changes } = await drive.recentChanges('/')
  for (const [title, { id }] of [
    ['undo the save after the import', changes[0]],
    ['undo the save before the import', changes.at(-1)!],
  ] as const)
    await measure(title, 1, async () => `${(await drive.undoChange(id!)).undone} undone`)
} finally {
  await drive.close()
  rmSync(dir, { recursive: true })
}
