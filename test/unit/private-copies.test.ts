/** Restores, copies and moves make nothing readable to more people. */
import test from 'brittle'
import { chmodSync, mkdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import type { Drive } from '../../lib/drive.js'
import { Copier } from '../../lib/transfer/copy.js'
import { HostFiles, type Files } from '../../lib/transfer/host.js'
import { ACL_ACCESS, ACL_DEFAULT } from '../../lib/tree/acl.js'
import { COPY, moveIn, plant, updateCopy } from '../helpers/moving.js'
import { scratchDir } from '../helpers/scratch.js'
import { newDrive } from '../helpers/snapshots.js'

/** u::rw, u:5:r, g::-, m::r, o::- */
const ONE_READER = Buffer.from(
  Uint16Array.of(2, 0, 1, 6, 0, 0, 2, 4, 5, 0, 4, 0, 0, 0, 16, 4, 0, 0, 32, 0, 0, 0).buffer,
)

const octal = ({ mode }: { mode: number }): string => (mode & 0o777).toString(8)
const modesIn = async (drive: Drive, ...paths: string[]): Promise<string[]> =>
  Promise.all(paths.map(async (path) => octal(await drive.lstat(path))))
const copier = (from: Files, to: Files, ownGids?: number[]): Copier =>
  new Copier(from, to, { ...COPY, ownGids, onSkip() {} })

test('a move keeps the stricter permissions of a file or folder that the drive has already', async (t) => {
  for (const replaces of [false, true]) {
    const [drive, dir] = [await newDrive(t), scratchDir(t)]
    const files = { secret: '1', script: '2', closed: '3', 'folder/old': '4' }
    await moveIn(drive, [plant(dir, files)])
    await drive.chmod('/closed', 0o600)
    plant(dir, { ...files, 'folder/new': '5' })
    for (const [name, mode] of Object.entries({ secret: 0o600, script: 0o755, folder: 0o700 }))
      chmodSync(join(dir, name), mode)
    t.alike(await moveIn(drive, [`${dir}/`], { replaces }), [])
    t.alike(await modesIn(drive, '/secret', '/script', '/closed', '/folder'), ['600', '755', '600', '700'])
  }
})

test('a move of the contents of a private folder closes a target that has other files', async (t) => {
  const [drive, dir] = [await newDrive(t), scratchDir(t)]
  await drive.chmod('/', 0o755)
  await drive.fs.writeFile('/other', '1')
  plant(dir, { diary: '2' })
  chmodSync(dir, 0o700)
  t.alike(await moveIn(drive, [`${dir}/`]), [])
  t.alike(await modesIn(drive, '/'), ['700'])
})

test('no copy or update opens a destination that exists', async (t) => {
  const [drive, dir] = [await newDrive(t), scratchDir(t)]
  await drive.chmod('/', 0o755)
  await drive.mkdir('/folder')
  for (const path of ['/same', '/changed', '/folder/f']) await drive.fs.writeFile(path, '1', { mode: 0o644 })
  await updateCopy(drive, `${dir}/`)
  for (const name of ['same', 'changed']) chmodSync(join(dir, name), 0o600)
  chmodSync(join(dir, 'folder'), 0o750)
  await drive.fs.writeFile('/changed', 'longer')
  const modes = (): string[] => ['', 'same', 'changed', 'folder'].map((name) => octal(statSync(join(dir, name))))
  await updateCopy(drive, `${dir}/`)
  t.alike(modes(), ['700', '600', '600', '750'])
  await copier(drive, new HostFiles()).copy(['/same', '/changed', '/folder'], dir)
  t.alike(modes(), ['700', '600', '600', '750'])
  await drive.chmod('/same', 0o600)
  await copier(new HostFiles(), drive).fromStream(Readable.from([Buffer.from('2')]), '/same')
  t.alike(await modesIn(drive, '/same'), ['600'])
})

test('a copy that loses its group or its ACL does not pass their access on', async (t) => {
  const [drive, dir] = [await newDrive(t), scratchDir(t)]
  for (const name of ['own', 'foreign', 'acl']) await drive.fs.writeFile(`/${name}`, '1', { mode: 0o640 })
  await drive.chown('/foreign', 0, 77)
  await drive.setXattr('/acl', ACL_ACCESS, ONE_READER)
  // Without its addon, HostFiles stores no extended attributes.
  await copier(drive, new HostFiles(), [(await drive.stat('/own')).gid]).copy(['/own', '/foreign', '/acl'], dir)
  t.alike(
    ['own', 'foreign', 'acl'].map((name) => octal(statSync(join(dir, name)))),
    ['640', '600', '600'],
  )
})

test('a file that replaces another does not keep the ACL that it has inherited', async (t) => {
  const drive = await newDrive(t)
  await drive.fs.writeFile('/f', '1', { mode: 0o640 })
  await drive.setXattr('/', ACL_DEFAULT, ONE_READER)
  const file = await drive.createUnnamed('/f')
  await file.place('replace').finally(() => file.close())
  t.alike([await modesIn(drive, '/f'), await drive.listXattrs('/f')], [['640'], []])
})

test('a restore keeps the protection that a private folder gave', async (t) => {
  const drive = await newDrive(t)
  await drive.setConfig('retention', '1d')
  await drive.mkdir('/private/sub', { recursive: true })
  await drive.mkdir('/open/sub', { recursive: true })
  await drive.chmod('/private', 0o700)
  for (const path of ['/private/diary', '/private/sub/note']) await drive.fs.writeFile(path, '1', { mode: 0o644 })
  await drive.createSnapshot('first')
  await drive.restore('/private/diary', { snapshot: 'first', to: '/diary' })
  await drive.restore('/private/sub', { snapshot: 'first', to: '/sub' })
  await drive.restore('/private', { snapshot: 'first', to: '/whole' })
  t.alike(await modesIn(drive, '/diary', '/sub', '/sub/note'), ['600', '700', '644'])
  t.alike(await modesIn(drive, '/whole', '/whole/diary'), ['700', '644'])

  await drive.rm('/private', { recursive: true })
  await drive.mkdir('/private')
  await drive.undelete('/private/diary')
  t.alike(await modesIn(drive, '/private', '/private/diary'), ['755', '600'])

  await drive.chmod('/open', 0o700)
  await drive.fs.writeFile('/open/sub/added', '1', { mode: 0o644 })
  await drive.restore('/open', { snapshot: 'first' })
  t.alike(await modesIn(drive, '/open', '/open/sub', '/open/sub/added'), ['755', '755', '600'])
})

test('a copy that keeps owners lets no user into the private folder of another', async (t) => {
  const drive = await newDrive(t)
  const folder = async (path: string, uid: number, mode: number, file?: string): Promise<string> => {
    await drive.mkdir(`${path}/docs`, { recursive: true })
    if (file) await drive.fs.writeFile(`${path}/docs/${file}`, '1')
    await drive.chown(`${path}/docs`, uid, uid)
    await drive.chmod(`${path}/docs`, mode)
    return path
  }
  const copy = async (from: string, to: string): Promise<[uid: number, mode: string, files: number]> => {
    await new Copier(drive, drive, { ...COPY, keepOwners: true, onSkip() {} }).copy([`${from}/docs`], to)
    const stats = await drive.lstat(`${to}/docs`)
    return [stats.uid, octal(stats), (await drive.fs.readdir(`${to}/docs`)).length]
  }
  const [ada, bob] = [await folder('/ada', 5, 0o700, 'a'), await folder('/bob', 6, 0o700, 'b')]
  await t.exception(copy(bob, ada), /belongs to another user/)
  t.alike(await copy(await folder('/public', 6, 0o755, 'p'), ada), [5, '700', 2])
  t.alike(await copy(bob, await folder('/empty', 5, 0o700)), [6, '700', 1])
})

test('a copy that replaces a file inherits no ACL, and a new one does', async (t) => {
  const [drive, dir] = [await newDrive(t), scratchDir(t)]
  const old = ['/in/alone', '/in/batched', '/in/streamed']
  await drive.mkdir('/in')
  for (const path of old) await drive.fs.writeFile(path, '1', { mode: 0o640 })
  await drive.setXattr('/in', ACL_DEFAULT, ONE_READER)
  plant(dir, { alone: '2', 'in/batched': '2', 'in/new': '2' })
  const put = copier(new HostFiles(), drive)
  await put.copy([join(dir, 'alone')], '/in')
  await put.copy([join(dir, 'in')], '/')
  await put.fromStream(Readable.from([Buffer.from('2')]), '/in/streamed')
  for (const path of old) t.alike(await drive.listXattrs(path), [], path)
  t.alike(await modesIn(drive, ...old), ['640', '640', '600'])
  t.alike(await drive.listXattrs('/in/new'), [ACL_ACCESS])
})

test('an update or a move keeps an empty folder private', async (t) => {
  const [drive, from, to] = [await newDrive(t), scratchDir(t), scratchDir(t)]
  await drive.mkdir('/empty', { mode: 0o700 })
  t.alike(await moveIn(drive, [`${plant(from, { 'empty/f': '1' })}/`]), [])
  t.alike(await modesIn(drive, '/empty'), ['700'])
  await drive.chmod('/empty', 0o755)
  mkdirSync(join(to, 'empty'), 0o700)
  await updateCopy(drive, `${to}/`)
  t.is(octal(statSync(join(to, 'empty'))), '700')
})

test('a file that replaces another does not take over its setuid and setgid bits', async (t) => {
  const drive = await newDrive(t)
  await drive.fs.writeFile('/program', '1')
  await drive.chmod('/program', 0o6755)
  const { mode } = await drive.placeWhole('/program', { data: Buffer.from('2'), mtimeMs: 1, xattrs: [] }, 'replace')
  t.is(mode & 0o7777, 0o755)
})
