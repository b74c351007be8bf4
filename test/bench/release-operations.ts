/** The operations of `npm run bench -- release`. They run one at a time, so that two mounts can take short turns. */
import { randomBytes } from 'node:crypto'
import { closeSync, fsyncSync, mkdirSync, openSync, renameSync, unlinkSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { Sqlite } from '../../lib/util/sqlite.js'

export interface Worker {
  step(i: number): void
  /** Makes all steps durable. */
  end(): void
}

export interface Operation {
  /** In one round. It is large enough that the kernel's unit of 10 ms for CPU time hardly matters. */
  count: number
  /** The operation whose files it works on. */
  after?: string
  start(dir: string): Worker
}

const FILES = 3000
const FILE_BYTES = 4096
const SAVED_FILES = 100

function writeNew(path: string, { isSynced }: { isSynced: boolean }): void {
  const fd = openSync(path, 'wx')
  try {
    writeSync(fd, randomBytes(FILE_BYTES))
    if (isSynced) fsyncSync(fd)
  } finally {
    closeSync(fd)
  }
}

function inFolder(name: string, step: (folder: string, i: number) => void): Operation['start'] {
  return (dir) => {
    const folder = join(dir, name)
    mkdirSync(folder, { recursive: true })
    const end = (): void => {
      const fd = openSync(folder, 'r')
      fsyncSync(fd)
      closeSync(fd)
    }
    return { step: (i) => step(folder, i), end }
  }
}

export const OPERATIONS: Record<string, Operation> = {
  create: {
    count: FILES,
    start: inFolder('files', (folder, i) => writeNew(`${folder}/file-${i}`, { isSynced: false })),
  },
  rename: {
    count: FILES,
    after: 'create',
    start: inFolder('files', (folder, i) => renameSync(`${folder}/file-${i}`, `${folder}/renamed-${i}`)),
  },
  unlink: {
    count: FILES,
    after: 'rename',
    start: inFolder('files', (folder, i) => unlinkSync(`${folder}/renamed-${i}`)),
  },
  save: {
    count: 600,
    start: inFolder('saved', (folder, i) => {
      writeNew(`${folder}/.tmp-${i}`, { isSynced: true })
      renameSync(`${folder}/.tmp-${i}`, `${folder}/file-${i % SAVED_FILES}`)
    }),
  },
  sqlite: {
    count: 200,
    start(dir) {
      mkdirSync(dir, { recursive: true })
      const db = new Sqlite(join(dir, 'app.db'))
      db.exec('PRAGMA journal_mode = delete; PRAGMA synchronous = full; CREATE TABLE t(data)')
      const insert = db.prepare('INSERT INTO t VALUES (randomblob(200))')
      return { step: () => void insert.run(), end: () => void db.close() }
    },
  },
}
