/**
 * Writes files while the drive keeps moving its segments from one location to the next, until it is killed.
 * node backend-child.js STORE S3_KEYS_AS_JSON ADDRESS...   prints 'N' when file N is durable
 */
import { contentOf, FILE_BYTES } from '../helpers/numbered.js'
import { Drive } from '../../lib/drive.js'

const [dir, json, ...addresses] = process.argv.slice(2)
const keys = JSON.parse(json) as Record<string, string>
const drive = await Drive.open(dir)
drive.store.segmentBytes = 1 << 20
let next = 0
for await (const { name } of drive.opendir('/')) next = Math.max(next, Number(name.toString()) + 1)

async function write(): Promise<void> {
  for (; ; next++) {
    const file = await drive.open(`/${next}`, 'w')
    await file.write(0, contentOf(next))
    await file.sync()
    await file.close()
    process.stdout.write(`${next}\n`)
    // Remove some files, to create garbage to collect.
    if (next % 4 === 3) await drive.rm(`/${next - 2}`)
    if (next % 64 === 0) await drive.gc(undefined, { keepHistory: false })
  }
}

async function move(): Promise<void> {
  for (let i = Math.floor(Math.random() * 10); ; i++) {
    const address = addresses[i % (addresses.length + 1)] ?? null
    await drive.setBackend({ address, credentials: address?.startsWith('s3:') ? keys : {}, cacheBytes: 2 * FILE_BYTES })
    if (Math.random() < 0.7) await drive.moveSegments()
  }
}

await Promise.all([write(), move()])
