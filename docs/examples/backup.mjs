// Copies a local folder into the drive. Later runs copy only the files that have changed.
//   node backup.mjs ~/documents /backup/documents
import { connect } from 'dfs'
import { createReadStream } from 'node:fs'
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'

const [from, to] = process.argv.slice(2)
if (!from || !to) throw new Error('usage: node backup.mjs FOLDER /FOLDER/OF/THE/DRIVE')

const drive = await connect()
const { fs } = drive
let copied = 0
await fs.mkdir(to, { recursive: true })
for (const name of await readdir(from, { recursive: true })) {
  const source = await stat(join(from, name))
  const target = join(to, name)
  if (source.isDirectory()) await fs.mkdir(target, { recursive: true })
  if (!source.isFile()) continue
  const there = await fs.stat(target).catch(() => undefined)
  if (there?.size === source.size && there.mtime.getTime() === source.mtime.getTime()) continue
  await pipeline(createReadStream(join(from, name)), fs.createWriteStream(target))
  await fs.utimes(target, source.atime, source.mtime)
  copied++
}
await drive.sync()
await drive.close()
console.log(`${copied} copied`)
