/** The rows of the call table for `dfs key --check` and `dfs discard`. Both work only on this machine. */
import { arg, type Call } from './call.js'
import { text } from './fields.js'

export const KEY_CALLS = {
  checkKey: { access: 'owner', isKeyless: true, survivesReopen: true, params: [arg('text', text)] },
  soleFiles: { access: 'owner', params: [] },
} satisfies Record<string, Call>
