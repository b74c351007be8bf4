/** Thumbnails over HTTP, the process that renders them, and their cache. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import sharp from 'sharp'
import { writeFile } from '../../lib/client/whole-file.js'
import { AccessFile } from '../../lib/gateway/access-file.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { ThumbnailCache } from '../../lib/gateway/thumbnails/cache.js'
import { Renderer } from '../../lib/gateway/thumbnails/renderer.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { driveElsewhere } from '../helpers/elsewhere.js'
import { mutated } from '../helpers/fuzzing.js'
import { askOwn, httpNode, type Node } from '../helpers/http.js'
import { isAlive, kill } from '../helpers/mount.js'
import { describePicture, landscape, redAndBlue, withExifThumbnail } from '../helpers/photos.js'
import { need } from '../helpers/programs.js'
import fc from '../helpers/properties.js'
import { must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

/** A description of the thumbnail, or the status and the message of the error. */
async function shown(node: Pick<Node, 'ask'>, path: string, size = 'large'): Promise<string> {
  const answer = await node.ask('GET', `${path}${path.includes('?') ? '&' : '?'}thumbnail=${size}`)
  return answer.status === 200 ? describePicture(answer.body) : `${answer.status} ${answer.json<Error>().message}`
}

/** The running renderers of this process. */
function renderers(): number[] {
  const children = readFileSync(`/proc/self/task/${process.pid}/children`, 'utf8').split(' ').filter(Boolean)
  return children.filter((pid) => readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('render-process')).map(Number)
}

test('a thumbnail is scaled, rotated by EXIF, and follows the content of its file', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/wide.jpg', await redAndBlue({ width: 4096, height: 2048 }))
  await writeFile(node.drive, '/Upright.JPG', await redAndBlue({ orientation: 6 }))
  t.is(await shown(node, '/files/wide.jpg', 'small'), 'webp 320x320 red blue blue')
  t.is(await shown(node, '/files/wide.jpg'), 'webp 2048x1024 red blue blue')
  t.is(await shown(node, '/files/Upright.JPG'), 'webp 400x800 red red blue')

  const { headers, body } = await node.ask('GET', '/files/Upright.JPG?thumbnail=large')
  t.absent((await sharp(body).metadata()).exif, 'it has no metadata')
  const again = (): Promise<{ status: number }> =>
    node.ask('GET', '/files/Upright.JPG?thumbnail=large', { headers: { 'if-none-match': headers.etag! } })
  t.is((await again()).status, 304)
  const file = await node.drive.open('/Upright.JPG', 'r+')
  await file.write(0, await redAndBlue({ orientation: 3 }))
  t.is((await again()).status, 200, 'a file that is still open has changed')
  await file.close()
  t.is(await shown(node, '/files/Upright.JPG'), 'webp 800x400 blue red red')
  t.is((await node.ask('GET', '/files/wide.jpg?thumbnail=huge')).status, 400)
  t.alike(node.faults, [])
})

test('unusual JPEG files that browsers show get a thumbnail too', async (t) => {
  const node = await httpNode(t)
  const good = await redAndBlue()
  // Panoramas from some phones have invalid scan parameters, or lack the end marker.
  const oddScan = Buffer.from(good)
  const scanAt = oddScan.indexOf(Buffer.of(0xff, 0xda))
  oddScan[scanAt + oddScan.readUInt16BE(scanAt + 2)] = 0
  const files = {
    'scan.jpg': oddScan,
    'unended.jpg': good.subarray(0, -2),
    'motion.jpg': Buffer.concat([good, Buffer.alloc(5000, 'video')]),
    'print.jpg': await sharp(good).withIccProfile('cmyk').toColourspace('cmyk').jpeg().toBuffer(),
  }
  for (const [name, content] of Object.entries(files)) {
    await writeFile(node.drive, `/${name}`, content)
    t.is(await shown(node, `/files/${name}`), 'webp 800x400 red blue blue', name)
  }
})

test('a previous version has its own thumbnail', async (t) => {
  const node = await httpNode(t)
  await node.drive.setConfig('retention', '30d')
  const { history } = node.drive.replica
  history.grain = { ...history.grain, burstMs: 0 }
  await writeFile(node.drive, '/a.jpg', await redAndBlue())
  await node.drive.sync()
  const atMs = Date.now() + 1
  await until('the clock has moved on', () => Date.now() > atMs + 1)
  await writeFile(node.drive, '/a.jpg', await redAndBlue({ orientation: 3 }))
  await node.drive.sync()
  t.is(await shown(node, '/files/a.jpg'), 'webp 800x400 blue red red')
  t.is(await shown(node, `/files/a.jpg?atMs=${atMs}`), 'webp 800x400 red blue blue')
})

test('files that are not pictures get an error, and do not affect the others', async (t) => {
  const node = await httpNode(t)
  const good = await redAndBlue()
  const huge = await sharp(good).resize(8, 8).png().toBuffer()
  for (const at of [16, 20]) huge.writeUInt32BE(60_000, at)
  huge.writeUInt32BE(crc32(huge.subarray(12, 29)), 29)
  const files = {
    'empty.jpg': Buffer.alloc(0),
    'noise.jpg': randomBytes(5000),
    'cut.jpg': good.subarray(0, 200),
    'huge.png': huge,
    'drawing.png': Buffer.from('<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9"/>'),
    'photo.txt': good,
  }
  for (const [name, content] of Object.entries(files)) {
    await writeFile(node.drive, `/${name}`, content)
    t.ok((await shown(node, `/files/${name}`)).startsWith('404 no thumbnail is available'), name)
  }
  await node.drive.mkdir('/folder.jpg')
  t.ok((await shown(node, '/files/folder.jpg')).startsWith('404 no thumbnail'))
  const sparse = await node.drive.open('/sparse.jpg', 'w')
  await sparse.truncate(10e9)
  await sparse.close()
  t.ok((await shown(node, '/files/sparse.jpg')).endsWith('larger than 100 MB'))
  await writeFile(node.drive, '/good.jpg', good)
  t.is(await shown(node, '/files/good.jpg'), 'webp 800x400 red blue blue')
  t.alike(node.faults, [])
})

test('a damaged EXIF header never crashes or stalls the renderer', async (t) => {
  const renderer = new Renderer()
  t.teardown(() => renderer.close())
  const small = await redAndBlue({ width: 16, height: 8 })
  const outcomes = new Set<string>()
  const check = fc.property(mutated(withExifThumbnail(small, small), 70), async (head) => {
    const outcome = await renderer.render({ kind: 'header', size: 'small', head })
    outcomes.add(Object.keys(outcome)[0])
    return 'picture' in outcome || !/crashed|too long/.test(outcome.problem)
  })
  await fc.assert(check, { numRuns: 150 })
  t.alike([...outcomes].sort(), ['picture', 'problem'])
})

test('a renderer has limits, and is replaced when it crashes or takes too long', async (t) => {
  const job = { kind: 'image', size: 'small', head: await redAndBlue() } as const
  const others = renderers()
  const [renderer, hasty] = [new Renderer(), new Renderer(1)]
  t.teardown(() => [renderer, hasty].forEach((one) => one.close()))
  t.ok('picture' in (await renderer.render(job)))
  const pid = renderers().find((one) => !others.includes(one))!
  const limits = readFileSync(`/proc/${pid}/limits`, 'utf8')
  t.ok(/Max data size +1610612736 /.test(limits) && /Max core file size +0 /.test(limits))
  t.absent(readFileSync(`/proc/${pid}/environ`, 'utf8').includes('HOME='), 'it inherits no environment')
  kill(pid, 'SIGSTOP')
  const interrupted = renderer.render(job)
  kill(pid)
  t.alike(await interrupted, { problem: 'the picture needs too much memory, or its decoder has crashed' })
  t.ok('picture' in (await renderer.render(job)))
  t.alike(await hasty.render(job), { problem: 'rendering the picture takes too long' })
  const running = renderers().filter((one) => !others.includes(one))
  renderer.close()
  await until('the processes have ended', () => !running.some(isAlive))
})

test('videos and HEIC photos get a picture from their converters', async (t) => {
  need('ffmpeg', 'heif-enc', 'heif-convert')
  const node = await httpNode(t)
  const cwd = scratchDir(t)
  writeFileSync(join(cwd, 'in.jpg'), await redAndBlue({ width: 256, height: 128 }))
  await must('ffmpeg', ['-v', 'error', '-i', 'in.jpg', '-c:v', 'mpeg4', 'film.mp4'], { cwd })
  await must('heif-enc', ['-o', 'photo.heic', 'in.jpg'], { cwd })
  for (const name of ['film.mp4', 'photo.heic']) {
    await writeFile(node.drive, `/${name}`, readFileSync(join(cwd, name)))
    t.is(await shown(node, `/files/${name}`), 'webp 256x128 red blue blue', name)
  }
  // Phones store an upright video sideways, with a rotation matrix in its track header (ISO 14496-12, 8.3.2).
  const upright = readFileSync(join(cwd, 'film.mp4'))
  const matrixAt = upright.indexOf('tkhd') + 44
  for (const [i, value] of [0, 1, 0, -1, 0].entries()) upright.writeInt32BE(value << 16, matrixAt + 4 * i)
  await writeFile(node.drive, '/upright.mp4', upright)
  t.is(await shown(node, '/files/upright.mp4'), 'webp 128x256 red red blue')
  await writeFile(node.drive, '/list.mp4', `ffconcat version 1.0\nfile '${join(cwd, 'film.mp4')}'\n`)
  t.ok((await shown(node, '/files/list.mp4')).startsWith('404'), 'a playlist is not followed')
  const scratches = renderers().map((pid) => readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').at(-2)!)
  t.alike(scratches.filter(existsSync), [], 'no decrypted file is left behind')
})

test('without a converter, the error names it', async (t) => {
  const renderer = new Renderer()
  t.teardown(() => renderer.close())
  const { PATH } = process.env
  process.env.PATH = scratchDir(t)
  const outcome = renderer.render({ kind: 'video', size: 'small', head: Buffer.alloc(10) })
  process.env.PATH = PATH
  t.alike(await outcome, {
    problem: 'thumbnails of this type of file require the program ffmpeg, which is not installed',
  })
})

test('a photo on another device is not downloaded for its small thumbnail', async (t) => {
  const photo = Buffer.concat([await landscape(1), randomBytes(6 << 20)])
  const store = join(scratchDir(t), 'store')
  const { drive } = await driveElsewhere(store, {
    '/camera.jpg': withExifThumbnail(photo, await redAndBlue({ width: 160, height: 120 }), 6),
    '/plain.jpg': Buffer.concat([await landscape(2), randomBytes(6 << 20)]),
    '/film.mp4': randomBytes(1 << 20),
  })
  t.teardown(() => drive.close(), { order: 2 })
  const server = await serveHttp({
    host: { drive, status: () => drive.status() },
    access: new AccessFile(store, drive.keys.accessKey),
    address: '127.0.0.1:0',
    onFault: (what) => t.fail(what),
  })
  t.teardown(() => server.close(), { order: 1 })
  const node = { ask: (method: string, path: string) => askOwn(store, method, path) }
  t.is(await shown(node, '/files/camera.jpg', 'small'), 'webp 120x160 red red blue')
  t.ok((await shown(node, '/files/plain.jpg', 'small')).endsWith('has no embedded thumbnail'))
  t.ok((await shown(node, '/files/film.mp4', 'small')).endsWith('is on another device'))
  for (const path of ['/camera.jpg', '/plain.jpg']) t.ok((await drive.locality(path)).bytesHere < 2 << 20, path)
  t.ok((await shown(node, '/files/plain.jpg')).startsWith('webp 800x600'), 'the viewer downloads it')
  t.ok((await shown(node, '/files/plain.jpg', 'small')).startsWith('webp 320x320'))
})

test('tokens and links get thumbnails only of the files that they may read', async (t) => {
  const node = await httpNode(t)
  await node.drive.mkdir('/album')
  await writeFile(node.drive, '/album/a.jpg', await redAndBlue())
  await writeFile(node.drive, '/private.jpg', await landscape(1))
  await node.drive.symlink('/private.jpg', '/album/link.jpg')
  t.ok((await shown(node, '/files/private.jpg')).startsWith('webp'), 'it is in the cache now')
  const headers = { authorization: `Bearer ${createToken(node.access, { folder: '/album' }).secret}` }
  const guest = { ask: (method: string, path: string) => node.ask(method, path, { headers }) }
  const link = async (body: object): Promise<string> =>
    (await node.ask('POST', '/shares', { body })).json<{ address: string }>().address
  const album = await link({ path: '/album' })
  for (const [who, path] of [
    [guest, '/files/album/a.jpg'],
    [node, `${album}/files/a.jpg`],
    [node, await link({ path: '/album/a.jpg' })],
  ] as const)
    t.is(await shown(who, path), 'webp 800x400 red blue blue', path)
  for (const [who, path] of [
    [guest, '/files/private.jpg'],
    [guest, '/files/album/link.jpg'],
    [guest, `/files/album/a.jpg?atMs=${Date.now()}`],
    [node, `${album}/files/link.jpg`],
    [node, `${album}/files/..%2Fprivate.jpg`],
    [node, `${await link({ path: '/album', password: 'closed' })}/files/a.jpg`],
    [node, `${await link({ path: '/album', upload: true })}/files/a.jpg`],
  ] as const)
    t.ok(/^40[034] /.test(await shown(who, path)), path)
})

test('the cache is sealed, and keyed by content', async (t) => {
  const node = await httpNode(t)
  const dir = join(node.store, 'thumbnails')
  await writeFile(node.drive, '/a.jpg', await landscape(1, { grain: 20 }))
  const { body } = await node.ask('GET', '/files/a.jpg?thumbnail=small')
  const [name] = readdirSync(dir)
  t.absent(readFileSync(join(dir, name)).includes(body.subarray(0, 12)))
  await node.ask('COPY', '/files/a.jpg', { headers: { destination: '/files/b.jpg' } })
  await node.drive.rename('/a.jpg', '/c.jpg')
  for (const path of ['b', 'c']) t.alike((await node.ask('GET', `/files/${path}.jpg?thumbnail=small`)).body, body)
  t.alike(readdirSync(dir), [name], 'a copy and a renamed file use the same entry')
  writeFileSync(join(dir, name), 'damaged')
  t.alike((await node.ask('GET', '/files/b.jpg?thumbnail=small')).body, body, 'a damaged entry is rendered again')
})

test('the cache drops the least recently used thumbnails, also after a restart', async (t) => {
  const [dir, secret] = [join(scratchDir(t), 'thumbnails'), randomBytes(32)]
  const cache = new ThumbnailCache(dir, secret, 3 * 4096)
  for (const id of ['a', 'b', 'c']) await cache.put(id, Buffer.from(id))
  await cache.get('a')
  await cache.put('d', Buffer.from('d'))
  t.alike(readdirSync(dir).sort(), ['a', 'c', 'd'].map((id) => cache.nameOf(id)).sort())
  const restarted = new ThumbnailCache(dir, secret, 3 * 4096)
  t.alike(await restarted.get('d'), Buffer.from('d'))
  await restarted.put('e', Buffer.from('e'))
  t.is(readdirSync(dir).length, 3)
  t.is(await new ThumbnailCache(dir, randomBytes(32)).get('e'), undefined)
})

test('after a removal, the keys of the first epoch open no new thumbnail', async (t) => {
  const node = await httpNode(t)
  const old = new ThumbnailCache(join(node.store, 'thumbnails'), node.access.subkey('thumbnails'))
  const opens = async (path: string, width: number) => {
    await writeFile(node.drive, path, await redAndBlue({ width }))
    await shown(node, `/files${path}`)
    const file = await node.drive.open(path)
    const content = await file.identify!().finally(() => file.close())
    return (await old.get(`${content.toString('hex')} image large`)) !== undefined
  }
  t.ok(await opens('/before.jpg', 600))
  await node.drive.removeDevice(node.drive.keys.driveName)
  t.absent(await opens('/after.jpg', 700))
})
