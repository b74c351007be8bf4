/**
 * Builds a large drive through the library, laid out like a home directory: source trees, folders with thousands of
 * files, and mail.
 */
import { Drive } from '../../lib/drive.js'

/** How every 20 files are split among source trees, photo folders and a single mail folder. */
const SHARES = { projects: 12, photos: 5, mail: 3 }
const PHOTOS_A_FOLDER = 2000
const FILES_A_SOURCE_FOLDER = 15

/** The path of file number `i`. */
function placeOf(i: number): string {
  const [round, of] = [Math.floor(i / 20), i % 20]
  if (of < SHARES.projects) {
    const n = round * SHARES.projects + of
    const folder = Math.floor(n / FILES_A_SOURCE_FOLDER)
    return `/projects/p${Math.floor(folder / 100)}/lib${Math.floor(folder / 10) % 10}/part${folder % 10}/module-${n}.ts`
  }
  if (of < SHARES.projects + SHARES.photos) {
    const n = round * SHARES.photos + of - SHARES.projects
    return `/photos/${2000 + Math.floor(n / PHOTOS_A_FOLDER)}/IMG_${n}.jpg`
  }
  return `/mail/inbox/${round * SHARES.mail + of}.eml`
}

/** Creates the drive in `store` and closes it. Most files are small, and no two have the same content. */
export async function makeLargeDrive(store: string, files: number): Promise<void> {
  const drive = await Drive.create(store, { retention: '0' })
  await fillDrive(drive, files)
  await drive.close()
}

export async function fillDrive(drive: Drive, files: number): Promise<void> {
  const filling = Buffer.alloc(16_384, 'all work and no play makes a dull file\n')
  let folder = ''
  for (let i = 0; i < files; i++) {
    const path = placeOf(i)
    const dir = path.slice(0, path.lastIndexOf('/'))
    if (dir !== folder) await drive.mkdir(dir, { recursive: true })
    folder = dir
    const file = await drive.open(path, 'w')
    const text = Buffer.from(`${path}\n`)
    await file.write(
      0,
      Buffer.concat([text, filling.subarray(0, ((i * 2654435761) % 2 ** 32) % (i % 50 === 0 ? 16_384 : 1500))]),
    )
    await file.close()
  }
  await drive.sync()
}
