/** What root does in the folders of another user. */
import test from 'brittle'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { StoreLock } from '../../lib/store/lock.js'
import { withFileLockSync } from '../../lib/util/file-lock.js'
import { packageRoot } from '../../lib/util/installation.js'
import * as store from '../../lib/util/store-fs.js'
import { openSqlite } from '../../lib/util/store-sqlite.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const NOBODY = 65534
const skip = process.geteuid!() !== 0

/** A folder of the user's, and one of root's with the file `secret`. */
function folders(t: Parameters<typeof scratchDir>[0]): { own: string; roots: string; secret: string } {
  const dir = scratchDir(t)
  const [own, roots] = [join(dir, 'own'), join(dir, 'roots')]
  for (const one of [own, roots]) fs.mkdirSync(one)
  fs.chownSync(own, NOBODY, NOBODY)
  fs.writeFileSync(join(roots, 'secret'), 'secret')
  return { own, roots, secret: join(roots, 'secret') }
}

test('whatever root creates belongs to the owner of the folder', { skip }, async (t) => {
  const { own, secret } = folders(t)
  t.is(store.mkdirSync(join(own, 'a/b'), { recursive: true }), join(own, 'a'))
  t.is(store.mkdirSync(join(own, 'a/b'), { recursive: true }), undefined)
  store.writeFileSync(join(own, 'a/b/file'), 'one')
  await store.writeFile(join(own, 'async'), 'two', {})
  fs.closeSync(store.openSync(join(own, 'new'), 'wx+'))
  await t.exception(() => store.openSync(join(own, 'new'), 'wx+'), /EEXIST.*own\/new/)
  store.copyFileSync(secret, join(own, 'copy'))
  const sql = openSqlite(join(own, 'db'), {})
  t.teardown(() => void sql.close())
  sql.exec('PRAGMA journal_mode = wal; CREATE TABLE t(a)')
  const names = fs.readdirSync(own, { recursive: true, encoding: 'utf8' })
  t.alike(names.sort(), ['a', 'a/b', 'a/b/file', 'async', 'copy', 'db', 'db-shm', 'db-wal', 'new'])
  for (const name of names) t.is(fs.lstatSync(join(own, name)).uid, NOBODY, name)
})

test('root neither follows nor gives away a link that the owner has planted', { skip }, async (t) => {
  const { own, roots, secret } = folders(t)
  const path = join(own, 'planted')
  const plants: [target: string, link: (target: string, path: string) => void][] = [
    [secret, fs.symlinkSync],
    [secret, fs.linkSync],
    [join(roots, 'missing'), fs.symlinkSync],
  ]
  for (const [target, link] of plants) {
    link(target, path)
    t.is(await codeOf(() => store.writeFileSync(path, 'x')), 'EACCES')
    t.is(await codeOf(() => store.openSync(path, 'r')), 'EACCES')
    t.is(await codeOf(() => store.open(path, 'a')), 'EACCES')
    t.is(await codeOf(() => store.protectSocket(path, { isForOwner: true })), 'EACCES')
    t.is(await codeOf(() => withFileLockSync(path, () => 0)), 'EIO')
    fs.renameSync(path, join(own, 'db-wal'))
    t.is(await codeOf(() => openSqlite(join(own, 'db'), {})), 'EACCES')
    store.rmSync(join(own, 'db-wal'))
  }
  fs.symlinkSync(roots, path)
  t.is(await codeOf(() => store.writeFileSync(join(path, 'new'), 'x')), 'EACCES')
  t.is(await codeOf(() => store.mkdirSync(path, { recursive: true })), 'EACCES')
  t.is(await codeOf(() => store.rm(join(path, 'secret'), { force: true })), 'EACCES')
  store.rmSync(own, { recursive: true })
  t.alike(fs.readdirSync(roots), ['secret'])
  t.alike([fs.readFileSync(secret, 'utf8'), fs.statSync(secret).uid], ['secret', 0])
})

test('a copy does not get the owner of its source', { skip }, async (t) => {
  const { own, roots, secret } = folders(t)
  await store.copyFile(secret, join(own, 'copy'))
  t.is(fs.statSync(join(own, 'copy')).uid, NOBODY)
  await store.copyFile(join(own, 'copy'), join(roots, 'async'))
  store.copyFileSync(join(own, 'copy'), join(roots, 'sync'))
  for (const name of ['async', 'sync']) t.is(fs.statSync(join(roots, name)).uid, 0, name)
})

test('neither does a copy that fails', { skip }, async (t) => {
  const { own, roots } = folders(t)
  await t.exception(store.copyFile(roots, join(own, 'async')), /EISDIR/)
  await t.exception(() => store.copyFileSync(roots, join(own, 'sync')), /EISDIR/)
  for (const name of ['async', 'sync']) t.is(fs.statSync(join(own, name)).uid, NOBODY, name)
})

test("a file of root's that exists already keeps its owner", { skip }, (t) => {
  const { own, secret } = folders(t)
  fs.renameSync(secret, join(own, 'moved'))
  fs.closeSync(store.openSync(join(own, 'moved'), 'a'))
  t.is(fs.statSync(join(own, 'moved')).uid, 0)
})

test("a link to the owner's own folder works, and the lock of the store holds", { skip }, async (t) => {
  const { own } = folders(t)
  store.mkdirSync(join(own, 'real'))
  fs.symlinkSync('../own/real', join(own, 'link'))
  const lock = StoreLock.acquire(join(own, 'link'))
  t.teardown(() => lock.release())
  t.is(await codeOf(() => StoreLock.acquire(join(own, 'link'))), 'STORE_LOCKED')
  const { ino, uid } = fs.statSync(join(own, 'real/lock.db'))
  t.is(uid, NOBODY)
  t.ok(fs.readFileSync('/proc/locks', 'utf8').includes(`:${ino} `), 'the kernel still has the lock')
})

test("a link in a store does not make dfs write to a shell's startup file", async (t) => {
  const dir = scratchDir(t)
  const [link, profile] = [join(dir, 'daemon.log'), join(dir, 'profile')]
  fs.symlinkSync(profile, link)
  for (const write of [
    () => store.openSync(link, 'a'),
    () => store.writeFileSync(link, 'touch x'),
    () => store.copyFile(process.execPath, link),
  ])
    t.is(await codeOf(write), 'EACCES')
  t.absent(fs.existsSync(profile))
})

/** Code that changes files outside a store, or creates the folder of a new store, which belongs to its creator. */
const OUTSIDE = [
  /^lib\/(transfer|service\/systemd)\//,
  /^lib\/gateway\/thumbnails\/render/,
  /^lib\/store\/backends\/(probe|folder-place|folder-process)\.ts$/,
  /^lib\/(util\/(store-fs|mount-table)|client\/path-argument|backup\/list-sets)\.ts$/,
]
const CREATES_STORE =
  /^lib\/(assembly\/(create|rescue)|invite\/rehearse-join|join\/join|keys\/keyfile|service\/launch)\.ts$/
const OPENS_TO_READ =
  /^lib\/(config\/env-file|keys\/passphrase|service\/onlooker|util\/(fsync-path|held-path|socket-address|start-program))\.ts$/

test('the library creates, opens and removes files only through store-fs', (t) => {
  const changing =
    /^(\*|promises|createWriteStream|(open|mkdir|mkdtemp|writeFile|appendFile|copyFile|cp|link|symlink|rename|rm|unlink|chmod|l?chown|utimes)(Sync)?)$/
  const found = fs
    .readdirSync(join(packageRoot(), 'lib'), { recursive: true, encoding: 'utf8' })
    .map((name) => `lib/${name}`)
    .filter((file) => file.endsWith('.ts') && !OUTSIDE.some((pattern) => pattern.test(file)))
    .flatMap((file) =>
      [...fs.readFileSync(join(packageRoot(), file), 'utf8').matchAll(/^import (?!type)([^']*) from 'node:fs\b/gm)]
        .flatMap(([, names]) => names.split(/[\s{},]+/))
        .filter((name) => changing.test(name))
        .filter((name) => !(name.startsWith('mkdir') && CREATES_STORE.test(file)))
        .filter((name) => !(name.startsWith('open') && OPENS_TO_READ.test(file)))
        .map((name) => `${file}: ${name}`),
    )
  t.alike(found, [])
})
