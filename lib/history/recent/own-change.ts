/** Finds what this device has changed since a mark, so that a client can undo its own action without a clock. */
import { fail } from '../../errors.js'
import { changeId } from './change-id.js'
import { authorOf, readOps, type OpsHost } from './read-ops.js'

/** The history may give an op an earlier time than the clock had. */
const SLACK_MS = 60_000

/** See `RecentChangesApi.changeSince`. A mark has the last own op, if that is recent, and the time. */
export async function changeSince(
  host: OpsHost,
  given: string | undefined,
  nowMs: number,
  isOwn: (op: number) => boolean,
): Promise<{ mark: string; id: string | null }> {
  if (given !== undefined && !/^\d{1,16}@\d{1,16}$/.test(given)) throw fail('EINVAL', `"${given}" is not a mark`)
  const [after, sinceMs] = given?.split('@').map(Number) ?? [Infinity, nowMs]
  let [first, last, lastWrite] = [0, 0, 0]
  for await (const { id, lastId, boundMs } of readOps(host, () => false)) {
    if (boundMs < sinceMs - SLACK_MS) break
    if (!isOwn(id)) continue
    last ||= id
    if (authorOf(id) !== authorOf(last)) break
    lastWrite = Math.max(lastWrite, lastId)
    if (id <= after) break
    first = id
  }
  return { mark: `${lastWrite}@${Math.floor(nowMs)}`, id: first === 0 ? null : changeId({ first, last, lastWrite }) }
}
