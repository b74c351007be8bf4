import test, { type Assert } from 'brittle'
import { chmodSync, mkdirSync, readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { fail } from '../../lib/errors.js'
import { Copier } from '../../lib/transfer/copy.js'
import { HostFiles, type Files } from '../../lib/transfer/host.js'
import { scratchDir } from '../helpers/scratch.js'

const LONG_AGO = new Date('2001-01-01')

function copy(from: Files, to: Files, source: string, target: string, modeMask = 0o7777): Promise<unknown> {
  const options = { isRecursive: true, keepOwners: false, modeMask, signal: new AbortController().signal }
  const callbacks = { onProgress() {}, onSkip() {}, keepsXattr: () => true, onXattrsLost() {} }
  return new Copier(from, to, { ...options, ...callbacks }).copy([source], target)
}

/** The folder `src` exists on the disk and in the drive. */
async function setUp(t: Assert): Promise<{ dir: string; src: string; drive: Drive }> {
  const dir = scratchDir(t)
  const drive = await Drive.create(join(dir, 'store'))
  t.teardown(() => drive.close(), { force: true })
  const src = join(dir, 'src')
  mkdirSync(join(src, 'diary'), { recursive: true })
  writeFileSync(join(src, 'diary/a'), 'a')
  await copy(new HostFiles(), drive, src, '/')
  return { dir, src, drive }
}

test('a second put updates the modes and times of folders, but not of the target', async (t) => {
  const { src, drive } = await setUp(t)
  const { mode } = await drive.stat('/')
  for (const path of [src, join(src, 'diary')]) {
    chmodSync(path, 0o700)
    utimesSync(path, LONG_AGO, LONG_AGO)
  }
  await copy(new HostFiles(), drive, src, '/')
  for (const path of ['/src', '/src/diary']) {
    const stats = await drive.stat(path)
    t.alike([stats.mode & 0o7777, stats.mtimeMs], [0o700, LONG_AGO.getTime()], path)
  }
  t.is((await drive.stat('/')).mode, mode)
})

test('a second get does too, and leaves the bits that it does not copy', async (t) => {
  const { dir, src, drive } = await setUp(t)
  chmodSync(join(src, 'diary'), 0o2775)
  await drive.chmod('/src/diary', 0o750)
  await drive.utimes('/src/diary', LONG_AGO.getTime(), LONG_AGO.getTime())
  await copy(drive, new HostFiles(), '/src', dir, 0o1777)
  const stats = statSync(join(src, 'diary'))
  t.alike([stats.mode & 0o7777, stats.mtimeMs], [0o2750, LONG_AGO.getTime()])
})

test("a copy into another user's folder succeeds without changing its attributes", async (t) => {
  const { dir, src, drive } = await setUp(t)
  writeFileSync(join(src, 'diary/a'), 'changed')
  class OthersFolders extends HostFiles {
    override chmod(path: string | Buffer, mode: number): Promise<void> {
      return statSync(path).isDirectory() ? Promise.reject(fail('EPERM', 'not the owner')) : super.chmod(path, mode)
    }
  }
  await copy(drive, new OthersFolders(), '/src', dir)
  t.is(readFileSync(join(src, 'diary/a'), 'utf8'), 'a')
})
