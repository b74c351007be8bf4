/** The rows of the call table for merging text. */
import type { MergingApi } from '../api/merging.js'
import { options, type CallOf } from './call.js'
import { optional, text, textOrEmpty } from './fields.js'
import { followed, path } from './params.js'
import * as results from './results.js'

export const MERGING_CALLS = {
  previewMerge: {
    access: 'read-drive',
    params: [path],
    rest: { summary: 'Get both versions of a text file in conflict, their common ancestor and the merged text' },
  },
  mergeConflict: {
    access: 'write-drive',
    changesTree: true,
    params: [path, options({ token: text, from: optional(followed), text: optional(textOrEmpty) })],
    result: results.names,
    rest: { summary: 'Resolve a conflict with the merged text of previewMerge, or with the content of another file' },
  },
} as const satisfies { [Name in keyof MergingApi]: CallOf<MergingApi[Name]> }
