/** Looks at other processes through /proc. One that has ended, or is not ours to see, seems to be empty. */
import { readdirSync, readlinkSync, statSync } from 'node:fs'

/** The folders in /proc of this user's processes. With `isAny`, root gets those of all users. */
export function processFolders({ isAny = false } = {}): string[] {
  const uid = process.geteuid?.()
  const folders = orElse([], () => readdirSync('/proc'))
    .filter((name) => /^\d+$/.test(name))
    .map((pid) => `/proc/${pid}`)
  return folders.filter((folder) => (isAny && uid === 0) || orElse(-1, () => statSync(folder).uid) === uid)
}

/** The links in a folder such as /proc/PID/fd. Their targets are in Latin-1. */
export function linksIn(folder: string): { link: string; target: string }[] {
  return orElse([], () => readdirSync(folder)).map((name) => {
    const link = `${folder}/${name}`
    return { link, target: orElse('', () => readlinkSync(link, 'latin1')) }
  })
}

export function orElse<T>(fallback: T, look: () => T): T {
  try {
    return look()
  } catch {
    return fallback
  }
}
