/**
 * Which calls of the control protocol a token allows. What is not in the table is served to nobody over HTTP: mounts, the daemon's end,
 * its HTTP server, and the key of the drive.
 */
import type { DriveApi } from '../api.js'
import { unpackPath } from '../client/protocol.js'
import { fail } from '../errors.js'
import { absolute, checkScope, checkWhole, isAbove } from './address.js'
import type { Scope } from './tokens.js'

/**
 * `paths`: arguments that must lie in the token's folder.
 * `itself`: those that may be symlinks there, since they are not followed.
 * `isOpen`: about a file or a folder for which `open` or `opendir` has asked already. None of these: about the whole drive.
 */
interface Rule { paths?: readonly string[]; itself?: readonly string[]; isOpen?: true; changes?: true }

const changes = true
const isOpen = true
const whole: Rule = {}
const work: Rule = { changes }

const RULES: Readonly<Record<string, Rule>> = {
  stat: { paths: ['path'] }, lstat: { itself: ['path'] }, readlink: { itself: ['path'] }, listXattrs: { paths: ['path'] }, getXattr: { paths: ['path'] },
  opendir: { paths: ['path'] }, readdir: { isOpen }, open: { paths: ['path'] }, read: { isOpen }, fstat: { isOpen }, close: { isOpen },
  write: { isOpen, changes }, truncate: { isOpen, changes }, fsync: { isOpen, changes }, sync: { isOpen, changes },
  mkdir: { paths: ['path'], changes }, rm: { itself: ['path'], changes }, rename: { paths: ['from'], itself: ['to'], changes }, link: { paths: ['existing', 'path'], changes },
  chmod: { paths: ['path'], changes }, chown: { itself: ['path'], changes }, utimes: { itself: ['path'], changes }, setXattr: { paths: ['path'], changes }, temporary: { itself: ['path'], changes },
  locality: { paths: ['path'] }, chunksOf: { paths: ['path'] }, pin: { paths: ['path'], changes }, unpin: { paths: ['path'], changes }, evict: { paths: ['path'], changes },
  // A symlink could lead out of a folder, also one that is only renamed, and so could what was there before.
  symlink: work, versions: whole, restore: work, conflicts: whole, resolveConflict: work,
  status: whole, peers: whole, devices: whole, config: whole,
  addPeers: work, forgetPeer: work, addDevice: work, setDevice: work, setVoters: work, setConfig: work, setCache: work,
  chain: whole, prove: { paths: ['path'], changes }, record: work,
  waitPlaced: work, fsck: work, scrub: work, setScrubRate: work, mend: work, gc: work,
}

/** EACCES for what the token does not allow. */
export async function permit(drive: DriveApi, scope: Scope, call: string, args: Record<string, unknown>): Promise<void> {
  const rule = Object.hasOwn(RULES, call) ? RULES[call] : undefined
  if (!rule) throw fail('EACCES', 'this is for commands on the machine of the daemon alone')
  const isChanging = rule.changes ?? (call === 'open' && args.flags !== undefined && args.flags !== 'r')
  if (isChanging && !scope.mayWrite) throw fail('EACCES', 'the token is for reading only')
  if (rule.isOpen || scope.folder === '/') return
  if (!rule.paths && rule.itself === undefined) return checkWhole(scope)
  for (const name of rule.paths ?? []) await checkScope(drive, scope, absolute(unpackPath(args[name])))
  for (const name of rule.itself ?? []) {
    const path = absolute(unpackPath(args[name]))
    if (call === 'lstat' && isAbove(scope, path)) continue
    // A temporary name beside the folder of the token is not in it.
    if (call === 'temporary' && path.equals(absolute(scope.folder))) {
      throw fail('EACCES', 'the token is for another folder')
    }
    await checkScope(drive, scope, path, { isItself: true })
  }
}
