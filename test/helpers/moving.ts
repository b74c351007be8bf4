/** `dfs put --move` for a drive in this process, and the means to disturb it. */
import { mkdirSync, readdirSync, readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { hostXattrs } from '../../bin/xattrs.js'
import type { Drive } from '../../lib/drive.js'
import { Comparer } from '../../lib/transfer/comparer.js'
import type { CopyOptions } from '../../lib/transfer/copy.js'
import { HostFiles } from '../../lib/transfer/host.js'
import { NeededFiles } from '../../lib/transfer/needed-files.js'
import { SourceRemover } from '../../lib/transfer/source-remover.js'
import { Updater } from '../../lib/transfer/updater.js'

const STEPS = ['mkdir', 'open', 'link', 'utimes', 'sync', 'rename', 'rm']
export const COPY: Omit<CopyOptions, 'onSkip'> = {
  isRecursive: true,
  keepOwners: false,
  modeMask: 0o7777,
  signal: new AbortController().signal,
  keepsXattr: () => true,
  onXattrsLost() {},
  onProgress() {},
}

export interface MoveOptions {
  target?: string
  replaces?: boolean
  signal?: AbortSignal
  /** Runs before each call in STEPS. If it throws, the call fails. */
  before?: (call: string, path: string) => unknown
}

/** Returns the reasons for the files that were kept. */
export async function moveIn(
  real: Drive,
  sources: string[],
  { target = '/', replaces = false, signal = new AbortController().signal, before }: MoveOptions = {},
): Promise<string[]> {
  const drive = before ? watched(real, before) : real
  const [host, sync] = [new HostFiles(hostXattrs()), () => drive.sync()]
  const comparer = new Comparer({
    host,
    drive,
    signal,
    acceptsOffers: false,
    mayLackContent: false,
    mayBeDamaged: false,
  })
  const remover = new SourceRemover({ host, drive, comparer, sync, needed: new NeededFiles([]) })
  const copy = { ...COPY, signal }
  const reasons: string[] = []
  const updater = new Updater({
    from: host,
    to: drive,
    sync,
    comparer,
    remover,
    movesInto: drive,
    copy,
    replaces,
    onSkip: (_, { reason }) => void reasons.push(reason),
  })
  await updater.run(
    sources.map((path) => ({ path, name: path })),
    target,
  )
  return reasons
}

/** `dfs get -r --update / TARGET`. Returns the reasons for the files that were skipped. */
export async function updateCopy(drive: Drive, target: string, before?: MoveOptions['before']): Promise<string[]> {
  const reasons: string[] = []
  await new Updater({
    from: before ? watched(drive, before) : drive,
    to: new HostFiles(),
    copy: COPY,
    replaces: true,
    onSkip: (_, { reason }) => void reasons.push(reason),
  }).run([{ path: '/', name: '/' }], target)
  return reasons
}

function watched(drive: Drive, before: (call: string, path: string) => unknown): Drive {
  const methods = drive as unknown as Record<string, ((...args: unknown[]) => unknown) | undefined>
  return new Proxy(drive, {
    get(_, name: string) {
      if (typeof methods[name] !== 'function') return methods[name]
      const method = methods[name].bind(drive)
      if (!STEPS.includes(name)) return method
      return async (...args: unknown[]) => {
        await before(name, String(args[0]))
        return method(...args)
      }
    },
  })
}

/** Writes local files with their folders, and returns `dir` as a source that stands for its contents. */
export function plant(dir: string, files: Record<string, string>, mtimeSeconds = 1000): string {
  for (const [name, text] of Object.entries(files)) {
    const path = join(dir, name)
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, text)
    utimesSync(path, mtimeSeconds, mtimeSeconds)
  }
  return `${dir}/`
}

/** The contents of the files below a local folder, by relative path. */
export function localFiles(dir: string): Record<string, string> {
  const names = readdirSync(dir, { recursive: true, encoding: 'utf8' }).filter((name) =>
    statSync(join(dir, name)).isFile(),
  )
  return Object.fromEntries(names.map((name) => [name, readFileSync(join(dir, name), 'utf8')]))
}

/** The same for a folder in a drive. Temporary names do not count, because the next session deletes them. */
export async function driveFiles(drive: Drive, top = '', below = ''): Promise<Record<string, string>> {
  const files: Record<string, string> = {}
  for await (const { name, type } of drive.opendir(`${top}/${below}`)) {
    const path = below + name.toString()
    if (name.toString().startsWith('.dfs')) continue
    if (type === 'directory') Object.assign(files, await driveFiles(drive, top, `${path}/`))
    else files[path] = await drive.fs.readFile(`${top}/${path}`, 'utf8')
  }
  return files
}
