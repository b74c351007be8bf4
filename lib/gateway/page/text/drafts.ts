/** Unsaved changes by the URL of their file. They outlast the editor, because the Back button closes it without asking. */
import type { TextFile } from './read-text.js'

export const drafts = new Map<string, TextFile>()

window.addEventListener('beforeunload', (event) => {
  if (drafts.size > 0) event.preventDefault()
})
