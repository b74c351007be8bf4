/** `node moving-child.js STORE SOURCE STEP` moves a folder into a drive in small batches, and kills itself after a step. */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { hostXattrs } from '../../bin/xattrs.js'
import { Drive } from '../../lib/drive.js'
import { turnKnobs } from '../../lib/knobs.js'
import { Comparer } from '../../lib/transfer/comparer.js'
import { HostFiles } from '../../lib/transfer/host.js'
import { SourceRemover } from '../../lib/transfer/source-remover.js'
import { Updater } from '../../lib/transfer/updater.js'
import { exactly } from '../helpers/knobs.js'

export async function moveIn(drive: Drive, source: string): Promise<void> {
  const [host, { signal }, sync] = [new HostFiles(hostXattrs()), new AbortController(), () => drive.sync()]
  const comparer = new Comparer({ host, drive, signal, fills: false })
  const remover = new SourceRemover({ host, drive, comparer, sync, roots: [Buffer.from(source)] })
  const copy = {
    isRecursive: true,
    keepOwners: false,
    modeMask: 0o7777,
    signal,
    keepsXattr: () => true,
    onXattrsLost() {},
    onProgress() {},
  }
  const updater = new Updater({ from: host, to: drive, sync, comparer, remover, copy, replaces: false, onSkip() {} })
  await updater.run([{ path: `${source}/`, name: `${source}/` }], '/')
}

if (process.argv[1].endsWith('moving-child.js')) {
  const [store, source, step] = process.argv.slice(2)
  turnKnobs(exactly({ 'updater.BATCH_PAIRS': 3 }))
  const drive = await Drive.open(store)
  let left = Number(step)
  const count = () => void (left-- === 0 && process.kill(process.pid, 'SIGKILL'))
  const watch = (object: object, ...names: string[]) => {
    const methods = object as Record<string, (...args: unknown[]) => unknown>
    for (const name of names) {
      const original = methods[name].bind(object)
      methods[name] = (...args) => {
        const result = original(...args)
        return result instanceof Promise ? result.finally(count) : (count(), result)
      }
    }
  }
  watch(drive, 'mkdir', 'utimes', 'sync', 'rename', 'rm')
  watch(fs, 'unlinkSync', 'rmdirSync')
  syncBuiltinESMExports()
  await moveIn(drive, source)
  await drive.close()
}
