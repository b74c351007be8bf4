/** Tidying of git directories that git has not written. network/git tests it with real repositories. */
import test, { type Assert } from 'brittle'
import { join, posix } from 'node:path'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { Drive } from '../../lib/drive.js'
import { GitFiles } from '../../lib/git/git-files.js'
import { inodeBelow } from '../../lib/git/directories.js'
import { MAX_CONFIG_BYTES, MAX_REF_DEPTH } from '../../lib/git/limits.js'
import { Repository } from '../../lib/git/repository.js'
import { WorkTrees } from '../../lib/git/work-trees.js'
import { turnKnobs } from '../../lib/knobs.js'
import { ACL_ACCESS, ACL_DEFAULT } from '../../lib/tree/acl.js'
import { ROOT_INO, type Inode } from '../../lib/tree/inode.js'
import { textOf } from '../helpers/fuzzing.js'
import { IS_LONG } from '../helpers/long.js'
import fc from '../helpers/properties.js'
import { scratchDir } from '../helpers/scratch.js'

const COPY = ' (conflict, x)'
const tip = (n: number) => n.toString(16).padEnd(39, '0') + '1'
const packed = (refs: string[]) => refs.map((ref, n) => `${tip(n + 1)} ${ref}\n`).join('')
const moves = (count: number) =>
  Array.from({ length: count }, (_, n) => `${tip(n + 1)} ${tip(n + 2)} A <a@b> ${n} +0000\n`).join('')

async function open(t: Assert) {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close())
  /** The file is complete when it gets its name. */
  const put = async (path: string, text: string, prepare?: (staged: string) => Promise<unknown>) => {
    await drive.mkdir(posix.dirname(path), { recursive: true })
    await writeFile(drive, '/staged', Buffer.from(text))
    await prepare?.('/staged')
    await drive.rename('/staged', path)
  }
  const init = async (gitDir: string) => {
    for (const name of ['objects', 'refs/heads']) await drive.mkdir(`${gitDir}/${name}`, { recursive: true })
    await put(`${gitDir}/HEAD`, 'ref: refs/heads/main\n')
  }
  /** Throws if tidying wants to try again and again. */
  const tidy = async () => {
    for (let passes = 0; await drive.gitRefs.flush(); passes++) if (passes > 10) throw new Error('tidying does not end')
  }
  /** Describes each entry below a folder. */
  const walk = async (dir: string, except = ''): Promise<string[]> => {
    const found: string[] = []
    for await (const { name } of drive.opendir(dir)) {
      const path = `${dir}/${name.toString()}`
      if (path === except) continue
      const { type, mode, size, ino } = await drive.lstat(path)
      found.push(`${path} ${mode} ${ino}`, ...(type === 'directory' ? await walk(path, except) : []))
      if (type === 'file') found[found.length - 1] += ` ${size}`
    }
    return found.sort()
  }
  const inode = (path: string): Inode => inodeBelow(drive.tree, drive.tree.get(ROOT_INO)!, path)!
  return { drive, put, init, tidy, walk, inode }
}

test('files alone do not make a folder a git directory', async (t) => {
  const { put, init, tidy, walk } = await open(t)
  await init('/top/bare')
  const folders = ['/top/photos/wedding', '/top/worktrees/wedding', '/top/bare/other/wedding']
  for (const folder of folders) {
    for (const name of ['HEAD', 'commondir', 'gitdir', 'objects', 'refs']) await put(`${folder}/${name}`, '../..\n')
  }
  const before = await walk('/top')
  for (const folder of folders) await put(`${folder}/packed-refs${COPY}`, packed(['refs/heads/planted']))
  await tidy()
  t.alike(
    (await walk('/top')).filter((line) => !line.includes(COPY)),
    before,
  )
})

test('tidying ends, and stays inside the git directory, whatever is in it', async (t) => {
  const { drive, put, init, tidy, walk } = await open(t)
  const ref = textOf(['/heads', '/a', '/b', '/stash', '/bisect', '/..', '/link', COPY], 3).map((rest) => `refs${rest}`)
  const text = fc.oneof(
    fc.nat(3).map(tip),
    fc.nat(3).map(moves),
    fc.array(ref, { maxLength: 3 }).map(packed),
    fc.constantFrom('../../../other\n', 'gitdir: ../other\n', packed(['refs/heads/a/b', 'refs/stash', 'refs/link/a'])),
  )
  const names = 'HEAD commondir gitdir .git packed-refs packed-refs shallow logs logs/HEAD logs/refs logs/refs/stash'
  const refs = 'refs/heads/a refs/heads/a/b refs/heads/b refs/link refs/stash logs/refs/heads/a objects/ab objects/ab/c'
  const entry = fc.record({
    base: fc.constantFrom('', '', 'worktrees/w/'),
    path: fc.constantFrom(...`${names} ${refs}`.split(' ')),
    isCopy: fc.boolean(),
    kind: fc.constantFrom('file', 'file', 'file', 'file', 'folder', 'symlink', 'hard link'),
    text,
  })
  let [runs, changed] = [0, 0]
  const check = fc.property(fc.array(entry, { minLength: 4, maxLength: 10 }), async (entries) => {
    const top = `/${runs++}`
    const [built, gitDir] = [`${top}/built`, `${top}/repo/.git`]
    for (const dir of [built, `${top}/other`]) await init(dir)
    for (const name of ['HEAD', 'commondir']) await put(`${built}/worktrees/w/${name}`, '../..\n')
    await put(`${top}/other/refs/heads/a`, tip(9))
    await drive.mkdir(`${top}/repo`)
    await drive.rename(built, gitDir)
    const outside = await walk(top, gitDir)
    const make = async (path: string, kind: string, text: string) => {
      // The path API would follow a symlink, and so change the other repository.
      for (let dir = posix.dirname(path); dir !== gitDir; dir = posix.dirname(dir))
        if (((await drive.lstat(dir).catch(() => undefined))?.type ?? 'directory') !== 'directory') return
      if (await drive.lstat(path).catch(() => undefined)) return
      await drive.mkdir(posix.dirname(path), { recursive: true })
      if (kind === 'file') return put(path, text)
      if (kind === 'symlink') return drive.symlink(posix.relative(posix.dirname(path), `${top}/other/refs`), path)
      if (kind === 'folder') await put('/staged-folder/a', text)
      else await drive.link(`${top}/other/refs/heads/a`, '/staged-folder')
      await drive.rename('/staged-folder', path)
    }
    for (const { base, path, isCopy, kind, text } of entries.toSorted((a, b) => Number(a.isCopy) - Number(b.isCopy)))
      await make(`${gitDir}/${base}${path}${isCopy ? COPY : ''}`, kind, text)
    await tidy()
    const inside = await walk(gitDir)
    changed += Number(inside.some((line) => line.includes('-conflict-')))
    return String(await walk(top, gitDir)) === String(outside) && inside.length < 10 + 10 * entries.length
  })
  // A failed case stays on the drive, so it cannot be shrunk.
  await fc.assert(check, { numRuns: IS_LONG ? 1000 : 80, endOnFailure: true })
  t.ok(changed > runs / 10, `${changed} of ${runs} cases got a conflict branch`)
})

test('paths and files outside of the git directory are refused', async (t) => {
  const { drive, put, init, inode } = await open(t)
  await init('/repo')
  await put('/other/secret', tip(1))
  await drive.symlink('../other', '/repo/link')
  const [files, head] = [new GitFiles(drive, inode('/repo')), inode('/repo/HEAD')]
  for (const path of ['../new', '/new', 'refs/../../new', 'link/new', `${'a/'.repeat(2 * MAX_REF_DEPTH)}new`]) {
    await t.exception(files.write(path, 'x', [head]), /git directory/)
    await t.exception(files.rename(head, 'HEAD', path), /git directory/)
  }
  await t.exception(files.read(inode('/other/secret'), 100), /outside/)
  await t.exception(files.remove(inode('/other/secret'), 'link/secret'), /git directory/)
})

test('a file past a limit stays unread, and the others are tidied', async (t) => {
  const { drive, put, init, tidy, walk } = await open(t)
  await init('/repo')
  const grow = async (path: string) => {
    const file = await drive.open(path, 'r+')
    await file.truncate(2 ** 40).finally(() => file.close())
  }
  const large = ['packed-refs', 'shallow', 'refs/heads/large', 'logs/refs/stash'].map((name) => `/repo/${name}${COPY}`)
  await put('/repo/logs/refs/heads/main', moves(1), grow)
  await put('/repo/refs/heads/main', tip(2))
  for (const path of large) await put(path, tip(1), grow)
  await put(`/repo/refs/heads/main${COPY}`, tip(1))
  await tidy()
  const found = await walk('/repo')
  t.is(found.filter((line) => line.includes(COPY)).length, large.length)
  t.is(found.filter((line) => line.includes('/main-conflict-')).length, 1)
})

test('many versions of one file are read and written once', async (t) => {
  const { drive, put, init, inode } = await open(t)
  await init('/repo')
  const refs = Array.from({ length: 100 }, (_, n) => `refs/heads/${n}`)
  const shallow = refs.map((_, n) => tip(0x1001 + 16 * n))
  await put('/repo/packed-refs', packed(refs))
  await put('/repo/shallow', tip(1))
  for (const [n, line] of shallow.entries()) await put(`/repo/${n}`, line)
  const file = inode('/repo/packed-refs')
  const versions = refs.flatMap((onlyRef, n) => [
    { file, path: 'packed-refs', onlyRef, isCopy: false },
    { file: inode(`/repo/${n}`), path: 'shallow', isCopy: false },
  ])
  const read: Inode[] = []
  const start: typeof drive.reader.start = (...args) => (read.push(args[0]), drive.reader.start(...args))
  const { tree, clock, timers } = drive
  const host = { tree, clock, timers, posix: drive.posix, reader: { start } }
  await new Repository(host, inode('/repo'), versions).tidy()
  t.is(read.length, 2 + shallow.length)
  t.is(String(await readFile(drive, '/repo/shallow')), `${[tip(1), ...shallow].sort().join('\n')}\n`)
})

test('the files that lead to a work tree take linear time', async (t) => {
  const { drive, put, init, inode } = await open(t)
  await init('/module')
  const top = () => new WorkTrees(drive).topOf(inode('/module'))
  for (const config of ['\n'.repeat(MAX_CONFIG_BYTES), `worktree = ${'/.'.repeat(MAX_CONFIG_BYTES / 2 - 10)}`]) {
    await put('/module/config', config)
    t.is(await top(), undefined)
  }
  await put('/module/gitdir', `${'/.'.repeat(1e6)}/.git`)
  await t.exception(top(), /too large/)
})

/** Gives the user 7 the permissions `perm`. */
function aclOf(perm: number): Buffer {
  const entry = (tag: number, bits: number, id = [255, 255, 255, 255]) => [tag, 0, bits, 0, ...id]
  const entries = [entry(1, 7), entry(2, perm, [7, 0, 0, 0]), entry(4, 0), entry(0x10, 7), entry(0x20, 0)]
  return Buffer.from([2, 0, 0, 0, ...entries.flat()])
}

test('new files are readable only to those who can read their sources', async (t) => {
  const { drive, put, init, tidy, walk, inode } = await open(t)
  await init('/repo')
  const access = async (path: string) => {
    const { mode, uid, gid } = await drive.lstat(path)
    return `${(mode & 0o7777).toString(8)} ${uid}:${gid} ${(await drive.listXattrs(path)).length}`
  }
  const own = (mode: number) => (path: string) => drive.chown(path, 5, 6).then(() => drive.chmod(path, mode))
  for (const dir of ['/repo/refs/heads', '/repo/objects']) {
    await drive.chmod(dir, 0o2755)
    await drive.setXattr(dir, ACL_DEFAULT, aclOf(7))
  }
  await put(`/repo/packed-refs${COPY}`, packed(['refs/heads/group']), own(0o640))
  await put('/repo/shallow', tip(1), own(0o644))
  await put(`/repo/shallow${COPY}`, tip(2), own(0o600))
  await tidy()
  t.is(await access('/repo/refs/heads/group'), '640 5:6 0', 'nothing is inherited from the folder')
  t.is(await access('/repo/shallow'), '600 5:6 0')

  const withAcl = (path: string) => own(0o600)(path).then(() => drive.setXattr(path, ACL_ACCESS, aclOf(4)))
  await put(`/repo/packed-refs${COPY}`, packed(['refs/heads/acl']), withAcl)
  await tidy()
  t.is(await access('/repo/refs/heads/acl'), '660 5:6 1', 'the group bits remain the mask of an ACL')

  await drive.mkdir('/repo/logs', { mode: 0o700 })
  await put(`/repo/logs/refs/stash${COPY}`, moves(1), own(0o644))
  for (const name of ['HEAD', 'commondir']) await put(`/repo/worktrees/w/${name}`, tip(4))
  await drive.chmod('/repo/worktrees/w', 0o700)
  await put(`/repo/worktrees/w/HEAD${COPY}`, tip(3), own(0o644))
  await tidy()
  const branches = (await walk('/repo/refs/heads')).filter((line) => line.includes('-conflict-'))
  const found = await Promise.all(branches.map((line) => access(line.split(' ')[0])))
  t.alike(found, ['600 5:6 0', '600 5:6 0'], 'their sources were in private folders')

  await put('/repo/objects/removed', 'object', own(0o440))
  const [handle, object] = [await drive.open('/repo/objects/removed'), inode('/repo/objects/removed')]
  await drive.rm('/repo/objects/removed')
  await new GitFiles(drive, inode('/repo')).bringBack(object, 'objects/ab/cd')
  await handle.close()
  t.is(await access('/repo/objects/ab/cd'), '440 5:6 0')
})

test('tidying does not depend on which inodes stay in the cache', async (t) => {
  t.teardown(turnKnobs(({ name, real, min }) => (name === 'inode-cache.CACHE_INODES' ? min : real)))
  const { drive, put, init, tidy, walk } = await open(t)
  await init('/built')
  for (let n = 0; n < 20; n++) await put(`/built/refs/heads/b${n}`, tip(1))
  await put('/built/packed-refs.lock', '')
  for (let n = 0; n < 20; n++) await put(`/built/refs/heads/b${n}${COPY}`, tip(2))
  await drive.rm('/built/packed-refs.lock')
  drive.tree.rows.flush()
  await tidy()
  t.is((await walk('/built')).filter((line) => line.includes('-conflict-')).length, 20)
})

test('the current stash gets a branch if only a copy of the list has it', async (t) => {
  const { put, init, tidy, drive } = await open(t)
  await init('/built')
  await put('/built/refs/stash', tip(3))
  await put('/built/logs/refs/stash', moves(1))
  await put(`/built/logs/refs/stash${COPY}`, moves(2))
  await tidy()
  const branches = await drive.fs.readdir('/built/refs/heads')
  t.alike(
    branches.map((name) => name.slice(-7)),
    [tip(3).slice(0, 7)],
  )
})

test('a displaced autostash gets a branch', async (t) => {
  const { put, init, tidy, drive } = await open(t)
  await init('/built')
  for (const [n, path] of ['rebase-merge/autostash', 'MERGE_AUTOSTASH'].entries()) {
    await put(`/built/${path}`, tip(9))
    await put(`/built/${path}${COPY}`, tip(n + 1))
  }
  await tidy()
  const branches = await drive.fs.readdir('/built/refs/heads')
  t.alike(branches.map((name) => name.replace(/-.*-/, ' ')).sort(), ['stash 1000000', 'stash 2000000'])
})

test('a copy of a folder of refs takes its name from a branch, which gets a conflict name', async (t) => {
  const { put, init, tidy, drive } = await open(t)
  await init('/built')
  await put('/built/packed-refs.lock', '')
  for (const folder of ['refs', 'logs/refs']) {
    const text = (n: number) => (folder === 'refs' ? tip(n) : moves(1))
    const heads = `/built/${folder}/heads`
    await put(`${heads}/x`, text(2))
    await put(`${heads}/x${COPY}/y`, text(3))
    // Here the clash appears only when two folders are joined.
    await put(`${heads}/deep/x`, text(4))
    await put(`${heads}/deep${COPY}/x/y`, text(5))
  }
  await drive.rm('/built/packed-refs.lock')
  await tidy()
  for (const folder of ['refs', 'logs/refs']) {
    const paths = await drive.fs.readdir(`/built/${folder}/heads`, { recursive: true })
    t.alike(paths.map((path) => path.replace(/-conflict-.*/, '-conflict')).sort(), [
      'deep',
      'deep/x',
      'deep/x-conflict',
      'deep/x/y',
      'x',
      'x-conflict',
      'x/y',
    ])
  }
})

test('tidying leaves a repository in a snapshot alone', async (t) => {
  const { drive, put, init, tidy, walk } = await open(t)
  drive.replica.settings.set('git', 'off')
  await init('/bare')
  await put('/bare/refs/heads/main', tip(1))
  await put(`/bare/refs/heads/main${COPY}`, tip(2))
  await drive.createSnapshot('one')
  const before = await walk('/.dfs/snapshots/one')
  drive.replica.settings.set('git', 'on')
  // A resync recreates the snapshots that only this device had.
  drive.gitRefs.resynced()
  await tidy()
  t.alike(await walk('/.dfs/snapshots/one'), before)
  t.absent((await walk('/bare')).some((line) => line.includes(COPY)))
})
