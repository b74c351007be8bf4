/** A drive in this process whose clock the test controls, for tests of changes and versions. */
import type { Assert } from 'brittle'
import type { RecentChange } from '../../lib/api/recent-changes.js'
import { fromMs } from '../../lib/clock.js'
import { Drive } from '../../lib/drive.js'
import { get, put } from './saving.js'
import { scratchDir } from './scratch.js'

interface Setting {
  drive: Drive
  /** Makes a change a minute after the last one, and returns the newest listed change. */
  change(work: () => Promise<unknown>): Promise<RecentChange>
  wait(ms: number): void
}

export async function openDrive(t: Assert, files: string[] = []): Promise<Setting> {
  const dir = scratchDir(t)
  await (await Drive.create(dir)).close()
  let ms = Date.now()
  const drive = await Drive.open(dir, { clock: { nowMs: () => ms, now: () => fromMs((ms += 0.01)) } })
  t.teardown(() => drive.close())
  await drive.setConfig('retention', '30d')
  const change: Setting['change'] = async (work) => {
    ms += 60_000
    await work()
    await drive.sync()
    ms += 60_000
    return (await drive.recentChanges('/')).changes[0]
  }
  await change(() => create(drive, files))
  return { drive, change, wait: (more) => void (ms += more) }
}

/** Each file contains its path. A path that ends in a slash is a folder. */
export async function create(drive: Drive, paths: string[]): Promise<void> {
  for (const path of paths) {
    await drive.mkdir(path.slice(0, path.lastIndexOf('/') + 1), { recursive: true })
    if (!path.endsWith('/')) await put(drive, path, path)
  }
}

export async function stateOf(drive: Drive, dir = ''): Promise<Record<string, string>> {
  const state: Record<string, string> = {}
  for await (const { name, type } of drive.opendir(dir || '/')) {
    const path = `${dir}/${name.toString()}`
    if (type === 'directory') Object.assign(state, { [path]: 'folder' }, await stateOf(drive, path))
    else state[path] = type === 'file' ? await get(drive, path) : String(await drive.readlink(path))
  }
  return state
}
