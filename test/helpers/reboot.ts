/** A test cannot restart the machine after a power cut, so it gives a process another boot id. */
import { randomUUID } from 'node:crypto'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

const BOOT_ID = '/proc/sys/kernel/random/boot_id'

/** Returns a function that restores the real id. */
export function reboot(id: string = randomUUID()): () => void {
  const { readFileSync } = fs
  const use = (read: unknown): void => {
    Object.assign(fs, { readFileSync: read })
    syncBuiltinESMExports()
  }
  use((...args: Parameters<typeof readFileSync>) => (args[0] === BOOT_ID ? id : readFileSync(...args)))
  return () => use(readFileSync)
}

/** The environment of the programs that run after a restart. */
export function rebootedEnv(): { NODE_OPTIONS: string } {
  const code = `import { reboot } from '${import.meta.url}'; reboot('${randomUUID()}')`
  return { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(code)}` }
}
