// Watches a local folder and copies each new file into the drive, until you press Ctrl-C.
//   node watch.mjs ~/camera /photos
import { connect } from 'dfs'
import { createReadStream, watch } from 'node:fs'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'

const [from, to] = process.argv.slice(2)
if (!from || !to) throw new Error('usage: node watch.mjs FOLDER /FOLDER/OF/THE/DRIVE')

const drive = await connect()
await drive.fs.mkdir(to, { recursive: true })
const pending = new Set()

/** @param {string} name */
async function upload(name) {
  const path = join(from, name)
  // Assume that the file is complete once its size has not changed for a second.
  for (let size = -1; ;) {
    const source = await stat(path).catch(() => undefined)
    if (!source?.isFile()) return
    if (source.size === size) break
    size = source.size
    await sleep(1000)
  }
  // Write under a temporary name, so that the file appears only when it is complete.
  // dfs removes leftover temporary files when this program exits.
  const temporary = await drive.temporary(join(to, name))
  await pipeline(createReadStream(path), drive.fs.createWriteStream(/** @type {Buffer} */ (temporary), { flush: true }))
  await drive.rename(temporary, join(to, name))
  console.log(name)
}

const watcher = watch(from, (_, name) => {
  if (name === null || pending.has(name)) return
  pending.add(name)
  upload(name)
    .catch((error) => console.error(`${name}: ${error.message}`))
    .finally(() => pending.delete(name))
})
process.once('SIGINT', () => {
  watcher.close()
  void drive.close()
})
console.log(`watching ${from}`)
