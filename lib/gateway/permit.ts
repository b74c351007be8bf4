/** Decides by the call table whether a token allows a call. It serves both REST and /control. */
import type { DriveApi } from '../api.js'
import { fieldsOf, type Call } from '../calls/call.js'
import { unpackPath, type Args } from '../calls/fields.js'
import { fail } from '../errors.js'
import { absolute, checkScope, checkWhole, isAbove } from './address.js'
import type { Grant } from './tokens.js'

/** Throws EACCES if the token does not allow the call. */
export async function permit(drive: DriveApi, scope: Grant, call: Call, args: Args): Promise<void> {
  const { access } = call
  if (access === 'owner' || access === 'process') {
    throw fail(
      'EACCES',
      'this operation is not available over HTTP; run the command on the machine where the daemon runs',
    )
  }
  if (access === 'login' && !(scope.mayWrite && scope.folder === '/' && (!scope.token || scope.token.isOwner)))
    throw fail('EACCES', 'a token cannot change who has access; run the command on the machine where the daemon runs')
  const isWriting = access.startsWith('write') || call.writesIf?.(args)
  if (isWriting && !scope.mayWrite) throw fail('EACCES', 'the token is read-only')
  if (scope.folder === '/') return
  if (access.endsWith('drive')) return checkWhole(scope)
  // A required path that is missing fails when the arguments are unpacked.
  const named = fieldsOf(call).flatMap(([name, { path: rule }]) =>
    rule && args[name] !== undefined ? { path: unpackPath(args[name]), rule } : [],
  )
  for (const { path: given, rule } of [...named, ...(call.listedPaths?.(args) ?? [])]) {
    const path = absolute(given)
    if (rule.reach === 'above' && isAbove(scope, path)) continue
    if (rule.reach === 'below' && path.equals(absolute(scope.folder))) {
      throw fail('EACCES', 'the token does not grant access to this path')
    }
    await checkScope(drive, scope, path, { isItself: rule.symlink === 'allowed' })
  }
}
