/** Finds out whether a drive comes back after a reboot. The daemon asks, so nothing here may touch its own mounts. */
import { existsSync, readdirSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import { defaultStore } from '../../config.js'
import { unescape } from '../../util/mount-table.js'
import { readNote } from '../../util/note-file.js'
import { outsideOwnMounts, readLocalFile } from '../../util/own-mounts.js'
import { orElse } from '../../util/processes.js'
import { shellWord } from '../../util/shell-word.js'
import { storeOfUnit } from './unit-file.js'
import { unitDir } from './units.js'

const TARGETS = { user: 'default.target', system: 'multi-user.target' } as const

export function hasSystemd(): boolean {
  return existsSync('/run/systemd/system')
}

/** Whether an enabled service or /etc/fstab starts the daemon of `store`, and mounts the drive if it is mounted on `dirs` now. */
export function startsByItself(store: string, dirs: readonly string[], fstab = '/etc/fstab'): boolean {
  const mounts = (unit: string): boolean => /^ExecStart=.* "?--mount=/m.test(unit)
  return enabledUnitsOf(store).some((unit) => dirs.length === 0 || mounts(unit)) || isInFstab(readNote(fstab), dirs)
}

/** How to get there, as a sentence. `dir` is where the drive is mounted. */
export function autostartAdvice(dir: string | undefined): string {
  const mount = dir === undefined ? '' : ` --mount ${shellWord(Buffer.from(dir))}`
  const goal = `To ${dir === undefined ? 'start the daemon' : 'mount the drive'} after a reboot`
  return hasSystemd()
    ? `${goal}, run \`dfs service install${mount}\`.`
    : `${goal}, have your service manager run \`dfs serve${mount}\` (with systemd: \`dfs service install\`).`
}

function enabledUnitsOf(store: string): string[] {
  const own = orElse(store, () => realpathSync(store))
  return (['user', 'system'] as const).flatMap((scope) => {
    const dir = join(unitDir(scope), `${TARGETS[scope]}.wants`)
    return orElse([], () => readdirSync(outsideOwnMounts(dir)))
      .filter((name) => name.startsWith('dfs'))
      .map((name) => orElse('', () => readLocalFile(join(dir, name)).toString()))
      .filter((text) => storeOfUnit(text) === own)
  })
}

/** Whether a line of `fstab` names `store`, whatever its options are. The source `dfs` is root's default store. */
export function isStoreInFstab(store: string, fstab = '/etc/fstab'): boolean {
  const real = (path: string): string => orElse(path, () => realpathSync(path))
  return readNote(fstab)
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .some(([source, , type = '']) => {
      if (source.startsWith('#') || !/^(fuse\.)?dfs$/.test(type)) return false
      if (source.startsWith('/')) return real(unescape(source)) === real(store)
      return process.geteuid!() === 0 && real(defaultStore(process.env)) === real(store)
    })
}

function isInFstab(text: string, dirs: readonly string[]): boolean {
  return text.split('\n').some((line) => {
    const [source, dir = '', type = '', options = ''] = line.trim().split(/\s+/)
    const has = (option: string): boolean => options.split(',').includes(option)
    const isOurs = /^(fuse\.)?dfs$/.test(type) && dirs.includes(unescape(dir).replace(/\/$/, ''))
    return isOurs && !source.startsWith('#') && (!has('noauto') || has('x-systemd.automount'))
  })
}
