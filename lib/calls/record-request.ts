import type { RecordRequest } from '../api.js'
import { fail } from '../errors.js'
import { MAX_RECORDS } from '../limits.js'

/** Validates a record request. Throws EINVAL if it is malformed. */
export function recordRequest({ call, name, number, data }: Record<string, unknown>): RecordRequest {
  if (call === 'list') return { call }
  if (typeof name !== 'string') throw fail('EINVAL', 'the name of the record file is missing')
  if (call === 'create' || call === 'count' || call === 'delete') return { call, name }
  if (call === 'read') {
    if (!Number.isInteger(number) || (number as number) < 0 || (number as number) > MAX_RECORDS) {
      throw fail('EINVAL', `the record number must be an integer from 0 to ${MAX_RECORDS}`)
    }
    return { call, name, number: number as number }
  }
  if (call === 'append' && typeof data === 'string') return { call, name, data }
  throw fail(
    'EINVAL',
    'invalid record request; append requires data, and the calls are list, create, count, read, append and delete',
  )
}
