/** `drive.fs` behaves like node:fs/promises: the same calls have the same results on a drive and in a local folder. */
import test from 'brittle'
import git from 'isomorphic-git'
import * as fs from 'node:fs'
import * as node from 'node:fs/promises'
import { basename, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { connect } from '../../lib/client/connect.js'
import { Drive } from '../../lib/drive.js'
import type { DriveFs } from '../../lib/node-fs/drive-fs.js'
import { httpNode, tokenOf } from '../helpers/http.js'
import { scratchDir } from '../helpers/scratch.js'

/** The functions that both implementations have. */
type Fs = Pick<typeof node, keyof DriveFs & keyof typeof node> & {
  createReadStream: DriveFs['createReadStream']
  createWriteStream: DriveFs['createWriteStream']
}

/** Returns a call's result, or the fields of its error that programs inspect. */
async function outcome(call: () => Promise<unknown>): Promise<unknown> {
  try {
    return (await call()) ?? 'done'
  } catch (error) {
    const { code, errno, syscall, path, dest } = error as NodeJS.ErrnoException & { dest?: string }
    return code === undefined
      ? String(error)
      : { code, errno, syscall, path: path && basename(path), dest: dest && basename(dest) }
  }
}

/** Lists everything below a folder, with types, modes and contents. */
async function tree(fs: Fs, dir: string): Promise<string[]> {
  const names = (await fs.readdir(dir, { recursive: true })).sort()
  return Promise.all(
    names.map(async (name) => {
      const path = join(dir, name)
      const stats = await fs.lstat(path)
      const content = stats.isFile()
        ? await fs.readFile(path, 'latin1')
        : stats.isSymbolicLink()
          ? (await fs.readlink(path)).replace(/^.*\/files\//, '@/')
          : ''
      return `${name} ${stats.mode.toString(8)} ${content}`
    }),
  )
}

interface Seen {
  eventType: string
  filename: string | null
}

/** Returns the first event that `watch` reports for `act`. Node's watcher misses events before the first `next()`. */
async function firstEvent(fs: Fs, path: string, act: () => Promise<unknown>): Promise<Seen> {
  const watcher = fs.watch(path)[Symbol.asyncIterator]()
  const first = watcher.next()
  await act()
  const { value } = (await first) as { value: Seen }
  await watcher.return?.()
  // Node's event has no prototype.
  return { ...value }
}

const CALLS: Record<string, (fs: Fs, at: (path: string) => string) => Promise<unknown>> = {
  mkdir: (fs, at) => fs.mkdir(at('a')),
  'mkdir again': (fs, at) => fs.mkdir(at('a')),
  'mkdir without its parent': (fs, at) => fs.mkdir(at('x/y')),
  'mkdir recursive gives the first': async (fs, at) =>
    (await fs.mkdir(at('a/b/c/d'), { recursive: true }))?.endsWith('a/b'),
  'mkdir recursive again': (fs, at) => fs.mkdir(at('a/b/c/d'), { recursive: true }),
  writeFile: (fs, at) => fs.writeFile(at('a/f'), 'grün'),
  'writeFile of bytes, latin1': (fs, at) => fs.writeFile(at('a/l'), 'grün', 'latin1'),
  'writeFile of pieces': (fs, at) => fs.writeFile(at('a/p'), ['one ', 'two'], { flush: true }),
  'writeFile that must be new': (fs, at) => fs.writeFile(at('a/f'), 'x', { flag: 'wx' }),
  appendFile: (fs, at) => fs.appendFile(at('a/f'), ' und blau'),
  'readFile as text': (fs, at) => fs.readFile(at('a/f'), 'utf8'),
  'readFile as text, with options': (fs, at) => fs.readFile(at('a/p'), { encoding: 'utf8' }),
  'readFile as bytes': async (fs, at) => [...(await fs.readFile(at('a/l')))],
  'readFile of nothing': (fs, at) => fs.readFile(at('none')),
  'readFile of a folder': (fs, at) => fs.readFile(at('a')).catch((error: { code: string }) => error.code),
  readdir: async (fs, at) => (await fs.readdir(at('a'))).sort(),
  'readdir as bytes': async (fs, at) =>
    (await fs.readdir(at('a'), { encoding: 'buffer' })).map((name) => name.toString('hex')).sort(),
  'readdir recursive': async (fs, at) => (await fs.readdir(at('a'), { recursive: true })).sort(),
  'readdir with types': async (fs, at) =>
    (await fs.readdir(at('a'), { withFileTypes: true }))
      .map((e) => [e.name, e.isFile(), e.isDirectory(), e.isSymbolicLink(), e.parentPath === at('a')])
      .sort(),
  'readdir of nothing': (fs, at) => fs.readdir(at('none')),
  'readdir of a file': (fs, at) => fs.readdir(at('a/f')),
  symlink: (fs, at) => fs.symlink('f', at('a/link')),
  'symlink to nothing': (fs, at) => fs.symlink('gone', at('a/dead')),
  readlink: (fs, at) => fs.readlink(at('a/link')),
  'readlink of a file': (fs, at) => fs.readlink(at('a/f')),
  chmod: (fs, at) => fs.chmod(at('a/f'), '640'),
  'utimes through a symlink': (fs, at) => fs.utimes(at('a/link'), 1000, new Date(2_000_000)),
  stat: async (fs, at) => {
    const s = await fs.stat(at('a/link'))
    return [s.size, s.mode, s.isFile(), s.nlink, s.mtimeMs, s.atime.getTime(), s.mtime.toISOString()]
  },
  'stat with bigint': async (fs, at) => {
    const s = await fs.stat(at('a/f'), { bigint: true })
    return [String(s.size), String(s.mtimeMs), String(s.mtimeNs)]
  },
  lstat: async (fs, at) => {
    const s = await fs.lstat(at('a/link'))
    return [s.isSymbolicLink(), s.isFile(), s.size]
  },
  'stat of a dead symlink': (fs, at) => fs.stat(at('a/dead')),
  access: (fs, at) => fs.access(at('a/f')),
  'access to run': (fs, at) => fs.access(at('a/f'), fs_X),
  'access of nothing': (fs, at) => fs.access(at('none')),
  truncate: async (fs, at) => {
    await fs.truncate(at('a/f'), 3)
    return fs.readFile(at('a/f'), 'latin1')
  },
  link: async (fs, at) => {
    await fs.link(at('a/f'), at('a/hard'))
    return (await fs.stat(at('a/f'))).nlink
  },
  copyFile: async (fs, at) => {
    await fs.copyFile(at('a/f'), at('a/copy'))
    return fs.readFile(at('a/copy'), 'hex')
  },
  'copyFile to what is there': (fs, at) => fs.copyFile(at('a/f'), at('a/copy'), fs_EXCL),
  rename: (fs, at) => fs.rename(at('a/copy'), at('a/moved')),
  'rename of nothing': (fs, at) => fs.rename(at('a/copy'), at('a/moved')),
  unlink: (fs, at) => fs.unlink(at('a/moved')),
  'unlink again': (fs, at) => fs.unlink(at('a/moved')),
  'rmdir of a folder with something in it': (fs, at) => fs.rmdir(at('a')),
  'rmdir of a file': (fs, at) => fs.rmdir(at('a/f')),
  rmdir: (fs, at) => fs.rmdir(at('a/b/c/d')),
  'rm of nothing': (fs, at) => fs.rm(at('none')),
  'rm of nothing, with force': (fs, at) => fs.rm(at('none'), { force: true }),
  streams: async (fs, at) => {
    await pipeline(
      async function* () {
        for (let i = 0; i < 40; i++) yield Buffer.alloc(100_000, i)
      },
      fs.createWriteStream(at('large')),
    )
    let bytes = 0
    for await (const piece of fs.createReadStream(at('large'), { start: 99_999, end: 2_500_000 }))
      bytes += (piece as Buffer).length
    return [bytes, (await fs.stat(at('large'))).size]
  },
  'a stream of nothing': async (fs, at) => {
    for await (const piece of fs.createReadStream(at('none'))) return piece as Buffer
  },
  'a handle': async (fs, at) => {
    const file = await fs.open(at('handle'), 'w+')
    await file.write('hello ')
    await file.write(Buffer.from('..world'), 2)
    await file.write('J', 0)
    const { bytesRead, buffer } = await file.read(Buffer.alloc(8), 1, 5, 6)
    const { size } = await file.stat()
    await file.truncate(5)
    await file.close()
    return [bytesRead, buffer.toString('latin1'), size, await fs.readFile(at('handle'), 'utf8')]
  },
  'a handle that appends': async (fs, at) => {
    const file = await fs.open(at('handle'), 'a')
    await file.appendFile('!')
    await file.close()
    return fs.readFile(at('handle'), 'utf8')
  },
  'a handle: pieces, lines, streams, times': async (fs, at) => {
    const file = await fs.open(at('lines'), 'w+')
    const { bytesWritten } = await file.writev([Buffer.from('one\ntw'), Buffer.from('o\nthree')])
    await file.utimes(1000, 2000)
    await file.chmod(0o640)
    const [a, b] = [Buffer.alloc(3), Buffer.alloc(4)]
    const { bytesRead } = await file.readv([a, b], 1)
    const { mtimeMs, mode } = await file.stat()
    await file.close()
    const lines: string[] = []
    for await (const line of (await fs.open(at('lines'))).readLines()) lines.push(line)
    const writer = (await fs.open(at('lines'), 'r+')).createWriteStream({ start: 4 })
    await pipeline(['TWO'], writer)
    let text = ''
    for await (const part of (await fs.open(at('lines'))).createReadStream({ encoding: 'utf8', end: 7 }))
      text += part as string
    return [bytesWritten, bytesRead, a.toString(), b.toString(), mtimeMs, mode, lines, text]
  },
  'a handle in place of a path': async (fs, at) => {
    const file = await fs.open(at('lines'), 'r+')
    const content = await fs.readFile(file, 'utf8')
    await fs.appendFile(file, '!')
    await file.close()
    return [content, await fs.readFile(at('lines'), 'utf8')]
  },
  'open with numbers': async (fs, at) => {
    const { O_RDONLY, O_RDWR, O_CREAT, O_EXCL, O_TRUNC, O_APPEND, O_WRONLY } = fs.constants
    const found: unknown[] = []
    for (const flags of [
      O_RDONLY,
      O_RDWR,
      O_RDWR | O_CREAT,
      O_WRONLY | O_CREAT | O_EXCL,
      O_RDWR | O_CREAT | O_APPEND,
      O_RDWR,
      O_WRONLY | O_TRUNC,
    ]) {
      found.push(
        await outcome(async () => {
          const file = await fs.open(at('numbers'), flags)
          if (flags !== O_RDONLY) await file.write('ab')
          await file.close()
          return fs.readFile(at('numbers'), 'utf8')
        }),
      )
    }
    return found
  },
  'flags that nobody knows': (fs, at) => fs.open(at('numbers'), 'q'),
  constants: async (fs) => fs.constants.O_CREAT,
  realpath: async (fs, at) => {
    await fs.mkdir(at('a/real/deep'), { recursive: true })
    await fs.symlink('real/../real', at('a/way'))
    await fs.writeFile(at('a/real/deep/file'), '')
    return (await fs.realpath(at('a/way/deep/../deep/file'))) === join(await fs.realpath(at('')), 'a/real/deep/file')
  },
  'realpath of nothing': (fs, at) => fs.realpath(at('a/way/none')),
  'realpath of a dead symlink': (fs, at) => fs.realpath(at('a/dead')),
  'realpath of a circle': async (fs, at) => {
    await fs.symlink('circle', at('circle'))
    return fs.realpath(at('circle'))
  },
  'realpath below a file': (fs, at) => fs.realpath(at('a/f/x')),
  mkdtemp: async (fs, at) => {
    const made = await fs.mkdtemp(at('a/temporary-'))
    const { mode } = await fs.stat(made)
    await fs.rmdir(made)
    return [/\/a\/temporary-\w{6}$/.test(made), mode.toString(8)]
  },
  'mkdtemp without its parent': async (fs, at) =>
    outcome(() => fs.mkdtemp(at('none/x'))).then((found) => (found as { code: string }).code),
  opendir: async (fs, at) => {
    const dir = await fs.opendir(at('a'), { recursive: true })
    const found: unknown[] = []
    for await (const entry of dir)
      found.push([entry.name, entry.isDirectory(), entry.isSymbolicLink(), basename(entry.parentPath)].join(' '))
    return [found.sort(), basename(dir.path)]
  },
  'opendir, read by hand': async (fs, at) => {
    const dir = await fs.opendir(at('a/real'))
    const found = [(await dir.read())?.name, await dir.read()]
    await dir.close()
    return [found, await outcome(() => dir.close()), await outcome(() => dir.read())]
  },
  'opendir of nothing': (fs, at) => fs.opendir(at('none')),
  'opendir of a file': (fs, at) => fs.opendir(at('a/f')),
  statfs: async (fs, at) => {
    const s = await fs.statfs(at('a'))
    return [s.bavail > 0 && s.blocks >= s.bfree && s.bsize > 0, Object.keys(s).sort()]
  },
  'statfs of nothing': (fs, at) => fs.statfs(at('none')),
  lchmod: (fs, at) => fs.lchmod(at('a/link'), 0o600),
  'watch a folder': (fs, at) => firstEvent(fs, at('a'), () => fs.writeFile(at('a/new'), 'x')),
  'watch a file': (fs, at) => firstEvent(fs, at('a/new'), () => fs.appendFile(at('a/new'), 'y')),
  'watch nothing': async (fs, at) => {
    for await (const event of fs.watch(at('none'))) return event
  },
  'watch what is over': async (fs, at) => {
    for await (const event of fs.watch(at('a'), { signal: AbortSignal.abort() })) return event
  },
  'cp of a file': async (fs, at) => {
    await fs.mkdir(at('from/below'), { recursive: true })
    await fs.writeFile(at('from/program'), 'run', { mode: 0o755 })
    await fs.writeFile(at('from/below/text'), 'text')
    await fs.utimes(at('from/below/text'), 1000, 2000)
    await fs.symlink('program', at('from/link'))
    await fs.cp(at('from/program'), at('new/folder/program'))
    return tree(fs, at('new'))
  },
  'cp of a folder, not recursive': (fs, at) =>
    fs.cp(at('from'), at('to')).catch((error: { code: string }) => error.code),
  'cp of a folder': async (fs, at) => {
    await fs.cp(at('from'), at('to'), { recursive: true })
    return tree(fs, at('to'))
  },
  'cp again, not by force': async (fs, at) => {
    await fs.writeFile(at('from/program'), 'walk')
    await fs.cp(at('from'), at('to'), { recursive: true, force: false, filter: (path) => !path.endsWith('link') })
    return tree(fs, at('to'))
  },
  'cp that may replace nothing': (fs, at) =>
    fs
      .cp(at('from/program'), at('to/program'), { force: false, errorOnExist: true })
      .catch((error: { code: string }) => error.code),
  'cp with times, and symlinks as they are': async (fs, at) => {
    await fs.cp(at('from'), at('to'), { recursive: true, preserveTimestamps: true, verbatimSymlinks: true })
    return [await tree(fs, at('to')), (await fs.stat(at('to/below/text'))).mtimeMs]
  },
  'cp of what symlinks lead to': async (fs, at) => {
    await fs.cp(at('from'), at('followed'), { recursive: true, dereference: true })
    return tree(fs, at('followed'))
  },
  'cp to where it does not fit': async (fs, at) => {
    const cases = [
      ['from', 'from/below/in'],
      ['from', 'from'],
      ['from', 'to/program'],
      ['from/program', 'to'],
      ['none', 'to'],
    ]
    return Promise.all(
      cases.map(([from, to]) =>
        fs.cp(at(from), at(to), { recursive: true }).catch((error: { code: string }) => error.code),
      ),
    )
  },
  'copyFile of a folder': (fs, at) =>
    fs.copyFile(at('from'), at('copy')).catch((error: { code: string }) => error.code),
  'rm of a folder': (fs, at) => fs.rm(at('a')).catch((error: { code: string }) => error.code),
  'rm recursive': async (fs, at) => {
    await fs.rm(at('a'), { recursive: true })
    return (await fs.readdir(at(''))).sort()
  },
}
const { X_OK: fs_X, COPYFILE_EXCL: fs_EXCL } = fs.constants

test('drive.fs does what node:fs/promises does', async (t) => {
  const dir = scratchDir(t)
  const drive = await Drive.create(join(dir, 'store'))
  t.teardown(() => drive.close())
  const here: Fs = { ...node, createReadStream: fs.createReadStream, createWriteStream: fs.createWriteStream }
  await node.mkdir(join(dir, 'files'))
  await drive.mkdir('/files')
  for (const [name, call] of Object.entries(CALLS)) {
    const expected = await outcome(() => call(here, (path) => join(dir, 'files', path)))
    // Many programs import the functions individually, so call them without their object.
    t.alike(
      await outcome(() => call({ ...drive.fs } as unknown as Fs, (path) => join('/files', path))),
      expected,
      `${name}: ${JSON.stringify(expected)}`,
    )
  }
})

test('watch tells of all changes, here and at a node elsewhere, until it is aborted', async (t) => {
  const served = await httpNode(t)
  const remote = await connect(`http://${served.server.address}`, { token: tokenOf(served.access) })
  t.teardown(() => remote.close())
  for (const { fs } of [served.drive, remote]) {
    await fs.mkdir('/w/below', { recursive: true })
    for (const name of ['changed', 'gone', 'moved']) await fs.writeFile(`/w/${name}`, name)
    const controller = new AbortController()
    const watcher = fs.watch('/w', { recursive: true, signal: controller.signal })[Symbol.asyncIterator]()
    const seen = new Set<string>()
    let next = watcher.next()
    // Wait for the first scan, because changes made before it finishes are reported differently.
    await new Promise((resolve) => setTimeout(resolve, 100))
    await fs.appendFile('/w/changed', '!')
    await fs.unlink('/w/gone')
    await fs.rename('/w/moved', '/w/below/here')
    const expected = ['change changed', 'rename below/here', 'rename gone', 'rename moved']
    while (seen.size < expected.length) {
      const { eventType, filename } = (await next).value as Seen
      seen.add(`${eventType} ${filename}`)
      next = watcher.next()
    }
    t.alike([...seen].sort(), expected)
    controller.abort()
    await t.exception(next, /aborted/)
    await fs.rm('/w', { recursive: true })
  }
  t.alike(served.faults, [])
})

test('isomorphic-git works in a drive, through a store and over the network', async (t) => {
  const served = await httpNode(t)
  const remote = await connect(`http://${served.server.address}`, { token: tokenOf(served.access) })
  t.teardown(() => remote.close())
  for (const [name, { fs }] of Object.entries({ store: served.drive, network: remote })) {
    const dir = `/${name}`
    await fs.mkdir(`${dir}/src`, { recursive: true })
    await git.init({ fs, dir, defaultBranch: 'main' })
    await fs.writeFile(`${dir}/src/a.txt`, 'first')
    await fs.symlink('src/a.txt', `${dir}/link`)
    await git.add({ fs, dir, filepath: ['src/a.txt', 'link'] })
    const author = { name: 'dfs', email: 'dfs@example.com' }
    const first = await git.commit({ fs, dir, message: 'First', author })
    await fs.writeFile(`${dir}/src/a.txt`, 'second, longer')
    await fs.writeFile(`${dir}/b.txt`, 'b')
    t.alike(
      (await git.statusMatrix({ fs, dir })).map((row) => row.join(' ')),
      ['b.txt 0 2 0', 'link 1 1 1', 'src/a.txt 1 2 1'],
    )
    await git.add({ fs, dir, filepath: '.' })
    await git.commit({ fs, dir, message: 'Second', author })
    t.alike(
      (await git.log({ fs, dir })).map(({ commit }) => commit.message),
      ['Second\n', 'First\n'],
    )
    await git.checkout({ fs, dir, ref: first })
    t.is(await fs.readFile(`${dir}/src/a.txt`, 'utf8'), 'first')
    t.alike((await fs.readdir(dir)).sort(), ['.git', 'link', 'src'])
    await git.checkout({ fs, dir, ref: 'main' })
    t.is(await fs.readFile(`${dir}/src/a.txt`, 'utf8'), 'second, longer')
  }
  t.alike(served.faults, [])
})
