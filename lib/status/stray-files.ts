/** Reports files that programs have written into a mount point while the drive was not mounted on it. */
import type { Finding } from '../api.js'
import { shellWord } from '../util/shell-word.js'
import { plural } from './wording.js'

export interface MountedOn {
  dir: string
  driver: string
  options?: readonly string[]
  /** The folder that the mount covers. `check` brings the number of its stray files up to date. */
  below?: { readonly strays: number; check(): Promise<void> }
}

/** The advice names a new folder, because the drive often has other files with the same names. */
export async function strayFindings(store: string, mounts: readonly MountedOn[], nowMs: number): Promise<Finding[]> {
  const word = (text: string): string => shellWord(Buffer.from(text))
  const findings: Finding[] = []
  for (const { dir, driver, options = [], below } of [...mounts]) {
    await below?.check()
    if (!below?.strays) continue
    const dfs = `dfs --store ${word(store)}`
    const target = `/found-${new Date(nowMs).toISOString().slice(0, 19).replaceAll(':', '')}`
    const how = `${driver === 'kernel' ? '' : `--driver ${driver} `}${options.length > 0 ? `-o ${word(options.join())} ` : ''}`
    const command = `${dfs} unmount ${word(dir)} && ${dfs} put -r --move ${word(`${dir}/`)} ${target}; ${dfs} mount ${how}${word(dir)}`
    findings.push({
      level: 'danger',
      code: 'below-mount',
      title: 'Files outside the drive',
      text: `Programs have saved ${plural(below.strays, 'file')} in the folder below the mount on ${dir}, where nothing is encrypted or synced.`,
      advice: `Close those programs, then move the folder's contents into the drive with \`${command}\`.`,
    })
  }
  return findings
}
