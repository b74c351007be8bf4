/** The rows of the call table for removing devices. A removal cannot be undone, so no token may request one. */
import { arg, options, type Call } from './call.js'
import { boolean, count, listOf, optional, text, texts } from './fields.js'
import { progress } from './params.js'
import * as results from './results.js'

const removal = [arg('id', text), options({ isForced: optional(boolean), keep: optional(texts()) })] as const

export const MEMBER_CALLS = {
  memberKeys: { access: 'owner', isKeyless: true, survivesReopen: true, params: [] },
  planRemoval: { access: 'owner', survivesReopen: true, params: [...removal] },
  removeDevice: { access: 'owner', params: [...removal] },
  recoverFiles: { access: 'owner', changesTree: true, params: [arg('device', text), progress] },
  keptFiles: { access: 'owner', params: [], result: results.keptFiles },
  openKeptFile: { access: 'owner', params: [arg('id', count)] },
  releaseKeptFiles: { access: 'owner', params: [arg('ids', listOf(count))] },
  planFollow: { access: 'owner', isKeyless: true, survivesReopen: true, params: [arg('id', text)] },
  followDevice: {
    access: 'owner',
    isKeyless: true,
    params: [arg('id', text), options({ confirmed: optional(texts()) })],
  },
  rejoinDevices: { access: 'owner', changesTree: true, params: [progress] },
} satisfies Record<string, Call>
