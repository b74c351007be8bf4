/** The rows of the call table for the history as a whole. */
import type { HistoryApi } from '../api/history.js'
import { arg, type CallOf } from './call.js'
import { count, text } from './fields.js'

export const HISTORY_CALLS = {
  previewRetention: {
    access: 'read-drive',
    params: [arg('value', text)],
    rest: { summary: 'Count the history that this value of the setting retention would drop' },
  },
  previewCache: {
    access: 'read-drive',
    params: [arg('bytes', count)],
    rest: { summary: 'Measure the automatic history that this cache limit could drop' },
  },
} as const satisfies { [Name in keyof HistoryApi]: CallOf<HistoryApi[Name]> }
