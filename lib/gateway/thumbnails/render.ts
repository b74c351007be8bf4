/** Decodes and scales one picture. This runs only in the renderer process, because decoders can crash on bad input. */
import { execFile } from 'node:child_process'
import { mkdir, open, readdir, readFile, rm, statfs, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import type { Sharp } from 'sharp'
import { NoPicture, type Job, type Size } from './job.js'

const SMALL_PX = 320
const LARGE_PX = 2048
/** Enough for the 200 megapixels of some phones. */
const MAX_PIXELS = 210e6
const MAX_FRAME_BYTES = 64 << 20
const JPEG_START = Buffer.of(0xff, 0xd8)
const JPEG_END = Buffer.of(0xff, 0xd9)
const TMPFS_MAGIC = 0x01021994
/** All other decoders of libvips, such as the one for SVG, are turned off. */
const LOADERS = ['Jpeg', 'Png', 'Webp', 'Nsgif', 'Tiff', 'Heif'].map((name) => `VipsForeignLoad${name}Buffer`)
const run = promisify(execFile)

type Open = (bytes: Buffer) => Sharp
let loading: Promise<Open> | undefined

/** `scratch` is a folder that this function may create and delete. Throws NoPicture, or the error of a decoder. */
export async function render(job: Job, scratch: string): Promise<Buffer> {
  const image = await (loading ??= loadSharp())
  switch (job.kind) {
    case 'image':
      return scale(image(withEndMarker(job.head)).autoOrient(), job.size)
    case 'header':
      return scale(image(await embeddedIn(job.head, image)).autoOrient(), job.size)
    case 'heic':
      // The converter has rotated the pixels, and some versions leave the EXIF orientation as it was.
      return scale(image(await inMemory(scratch, () => convertHeic(job, scratch))), job.size)
    case 'video':
      return scale(image(await inMemory(scratch, () => firstFrame(job, scratch))), job.size)
  }
}

async function loadSharp(): Promise<Open> {
  const { default: sharp } = await import('sharp').catch(() => {
    throw new NoPicture('thumbnails require the npm package sharp, which is not installed')
  })
  sharp.cache(false)
  sharp.concurrency(1)
  sharp.block({ operation: ['VipsForeignLoad'] })
  sharp.unblock({ operation: LOADERS })
  // Many real photos cause warnings, and browsers show them anyway.
  return (bytes) => sharp(bytes, { limitInputPixels: MAX_PIXELS, failOn: 'error' })
}

/** Some phones omit the end marker of a JPEG panorama, and libvips would reject the file as truncated. */
function withEndMarker(bytes: Buffer): Buffer {
  const isUnended = JPEG_START.equals(bytes.subarray(0, 2)) && !JPEG_END.equals(bytes.subarray(-2))
  return isUnended ? Buffer.concat([bytes, JPEG_END]) : bytes
}

/** The result has no metadata, so it does not reveal where a photo was taken. */
function scale(image: Sharp, size: Size): Promise<Buffer> {
  return size === 'small'
    ? image.resize(SMALL_PX, SMALL_PX, { withoutEnlargement: true }).webp({ quality: 70, effort: 1 }).toBuffer()
    : image
        .resize(LARGE_PX, LARGE_PX, { fit: 'inside', withoutEnlargement: true })
        .webp({ quality: 82, effort: 0 })
        .toBuffer()
}

/** The thumbnail in the EXIF data of a JPEG file, marked with the orientation of the photo. */
async function embeddedIn(head: Buffer, image: Open): Promise<Buffer> {
  const { default: readExif } = await import('exif-reader')
  const tiff = exifIn(head)
  const tags = tiff && readExif(tiff)
  const { JPEGInterchangeFormat: offset, JPEGInterchangeFormatLength: length } = tags?.Thumbnail ?? {}
  if (!tiff || !offset || !length) throw new NoPicture('the photo is on another device, and has no embedded thumbnail')
  return image(tiff.subarray(offset, offset + length))
    .withMetadata({ orientation: tags?.Image?.Orientation || 1 })
    .jpeg({ quality: 95 })
    .toBuffer()
}

/** The TIFF structure in the APP1 segment (CIPA DC-008, 4.5.4). */
function exifIn(jpeg: Buffer): Buffer | undefined {
  for (let at = 2; at + 10 <= jpeg.length && jpeg[at] === 0xff;) {
    const end = at + 2 + jpeg.readUInt16BE(at + 2)
    if (jpeg[at + 1] === 0xe1 && jpeg.toString('latin1', at + 4, at + 10) === 'Exif\0\0')
      return jpeg.subarray(at + 10, end)
    at = end
  }
  return undefined
}

/** The converters need files. Decrypted data must not reach a disk, so the folder has to be on a tmpfs. */
async function inMemory(scratch: string, work: () => Promise<Buffer>): Promise<Buffer> {
  if ((await statfs(dirname(scratch)).catch(() => undefined))?.type !== TMPFS_MAGIC)
    throw new NoPicture(`thumbnails of videos and HEIC photos require a tmpfs at ${dirname(scratch)}`)
  await mkdir(scratch, { mode: 0o700 })
  try {
    return await work()
  } finally {
    await rm(scratch, { recursive: true })
  }
}

async function convertHeic({ head }: Job, scratch: string): Promise<Buffer> {
  await writeFile(join(scratch, 'in.heic'), head)
  await convert('heif-convert', ['-q', '90', 'in.heic', 'out.jpg'], scratch)
  // A file with several images is converted to out-1.jpg, out-2.jpg and so on.
  const name = (await readdir(scratch)).includes('out.jpg') ? 'out.jpg' : 'out-1.jpg'
  return readFile(join(scratch, name))
}

async function firstFrame({ head, tail }: Job, scratch: string): Promise<Buffer> {
  const file = await open(join(scratch, 'in'), 'wx')
  try {
    await file.writeFile(head)
    if (tail) await file.write(tail.bytes, 0, tail.bytes.length, tail.offset)
  } finally {
    await file.close()
  }
  // Other formats, such as playlists, would let a file make ffmpeg read other files or connect to servers.
  const input = ['-protocol_whitelist', 'file', '-format_whitelist', 'mov,matroska,avi', '-threads', '1', '-i', 'in']
  const output = ['-frames:v', '1', '-vf', 'scale=iw*sar:ih', '-threads', '1', '-q:v', '3', '-f', 'mjpeg', '-']
  return convert('ffmpeg', ['-nostdin', '-v', 'error', '-filter_threads', '1', ...input, ...output], scratch)
}

async function convert(program: string, args: string[], cwd: string): Promise<Buffer> {
  try {
    return (await run(program, args, { cwd, encoding: 'buffer', maxBuffer: MAX_FRAME_BYTES })).stdout
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    throw new NoPicture(`thumbnails of this type of file require the program ${program}, which is not installed`)
  }
}
