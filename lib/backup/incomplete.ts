/** The failure of a run that could not get the contents of some files. */
import type { NamedFiles } from '../api.js'
import { DfsError } from '../errors.js'
import { plural } from '../status/wording.js'

const ADVICE =
  'make sure that the daemon is running and connected to a device that has the data, or delete the affected files'

export class IncompleteBackup extends DfsError {
  /** The message without file names, because the index and the log keep it unencrypted. */
  readonly summary: string

  /** `isSaved`: the run has written an incomplete set. */
  constructor({ files, paths }: NamedFiles, why = 'the data is gone', isSaved = false) {
    const text = (what: string): string =>
      `cannot back up ${files === 0 ? 'a file that has just changed' : what}: ${why}; ` +
      `${isSaved ? 'everything else was saved in an incomplete set; ' : ''}${ADVICE}`
    super('EIO', text(paths.join(', ') + (files > paths.length ? ' and more' : '')))
    this.summary = text(plural(files, 'file'))
  }
}
