import { readNote } from './note-file.js'

/** The random id that the kernel has until the machine restarts. Empty if `/proc` does not show it. */
export function bootId(): string {
  return readNote('/proc/sys/kernel/random/boot_id').trim()
}
