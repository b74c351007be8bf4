const INFO = Buffer.from('info')

/**
 * Whether the kernel may remember that a name is missing. dfs may create `.git/info` while git is creating its lock beside
 * it (lib/git/copy-excluder.ts). The kernel holds the folder meanwhile, and could be told only after git has looked again.
 */
export function mayStayMissing(name: Buffer): boolean {
  return name.length !== INFO.length || !name.equals(INFO)
}
