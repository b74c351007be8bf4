/** Generated photos, for tests and benchmarks of thumbnails. */
import sharp from 'sharp'

export interface PhotoOptions {
  width?: number
  height?: number
  /** The EXIF orientation. 6 means that the picture has to be turned clockwise. */
  orientation?: number
  /** Adds sensor noise, which makes the file as large as a camera's. */
  grain?: number
}

/** A JPEG of hills under a sky. Each seed gives another one. */
export function landscape(seed: number, options: PhotoOptions = {}): Promise<Buffer> {
  const { width = 800, height = 600, orientation, grain } = options
  let state = seed + 1
  const random = (): number => (state = (Math.imul(state, 1103515245) + 12345) >>> 0) / 2 ** 32
  for (let i = 0; i < 5; i++) random()
  const [sky, glow, land] = [195 + 50 * random(), 10 + 45 * random(), 90 + 170 * random()]
  const hills = [0, 1, 2, 3].map((layer) => {
    let y = 34 + 9 * layer
    const ridge = Array.from({ length: 41 }, (_, x) => `${2.5 * x},${(y += (random() - 0.5) * (7 - layer))}`)
    return `<polygon points="0,75 ${ridge.join(' ')} 100,75" fill="hsl(${land},${20 + 6 * layer}%,${58 - 13 * layer}%)"/>`
  })
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 100 75" preserveAspectRatio="none" width="${width}" height="${height}">
    <linearGradient id="sky" x2="0" y2="1">
      <stop stop-color="hsl(${sky},60%,${35 + 30 * random()}%)"/><stop offset=".6" stop-color="hsl(${glow},85%,80%)"/>
    </linearGradient>
    <rect width="100" height="75" fill="url(#sky)"/>
    <circle cx="${20 + 60 * random()}" cy="${12 + 16 * random()}" r="4" fill="#fff8e0"/>${hills.join('')}</svg>`
  let picture = sharp(Buffer.from(svg))
  if (grain) {
    const noise = { type: 'gaussian', mean: 128, sigma: grain } as const
    const create = { width, height, channels: 3, background: 'gray', noise } as const
    picture = picture.composite([{ input: { create }, blend: 'overlay' }])
  }
  if (orientation) picture = picture.withMetadata({ orientation })
  return picture.jpeg({ quality: 90 }).toBuffer()
}

/** A JPEG whose left half is red and whose right half is blue. */
export function redAndBlue({ width = 800, height = 400, orientation }: PhotoOptions = {}): Promise<Buffer> {
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}">
    <rect width="100%" height="100%" fill="blue"/><rect width="50%" height="100%" fill="red"/></svg>`
  const picture = sharp(Buffer.from(svg))
  return (orientation ? picture.withMetadata({ orientation }) : picture).jpeg().toBuffer()
}

/** Adds an EXIF header with an embedded thumbnail, as cameras write it. `photo` must have no such header yet. */
export function withExifThumbnail(photo: Buffer, thumbnail: Buffer, orientation = 1): Buffer {
  const [SHORT, LONG] = [3, 4]
  const directory = (entries: number[][], next: number): Buffer => {
    const bytes = Buffer.alloc(6 + 12 * entries.length)
    bytes.writeUInt16LE(entries.length)
    for (const [i, [tag, type, value]] of entries.entries()) {
      bytes.writeUInt16LE(tag, 2 + 12 * i)
      bytes.writeUInt16LE(type, 4 + 12 * i)
      bytes.writeUInt32LE(1, 6 + 12 * i)
      bytes.writeUInt32LE(value, 10 + 12 * i)
    }
    bytes.writeUInt32LE(next, bytes.length - 4)
    return bytes
  }
  // The TIFF header has 8 bytes, and the two directories have 18 and 30.
  const where = [
    [0x201, LONG, 56],
    [0x202, LONG, thumbnail.length],
  ]
  const exif = Buffer.concat([
    Buffer.from('Exif\0\0II*\0\x08\0\0\0', 'latin1'),
    directory([[0x112, SHORT, orientation]], 26),
    directory(where, 0),
    thumbnail,
  ])
  const marker = Buffer.from([0xff, 0xe1, (exif.length + 2) >> 8, (exif.length + 2) & 0xff])
  return Buffer.concat([photo.subarray(0, 2), marker, exif, photo.subarray(2)])
}

/** The format and size of a picture, and the dominant colors near its top left, top right and bottom right corners. */
export async function describePicture(bytes: Buffer): Promise<string> {
  const { format } = await sharp(bytes).metadata()
  const { data, info } = await sharp(bytes).removeAlpha().raw().toBuffer({ resolveWithObject: true })
  const colorAt = (x: number, y: number): string => {
    const at = 3 * (Math.floor(y * info.height) * info.width + Math.floor(x * info.width))
    const pixel = [...data.subarray(at, at + 3)]
    return ['red', 'green', 'blue'][pixel.indexOf(Math.max(...pixel))]
  }
  return `${format} ${info.width}x${info.height} ${colorAt(0.1, 0.1)} ${colorAt(0.9, 0.1)} ${colorAt(0.9, 0.9)}`
}
