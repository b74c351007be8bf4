/** Wildcards in paths of the drive. */
import test from 'brittle'
import { Drive, writeFile } from '../../lib/client/index.js'
import { inPlace, matches, type MatchOptions } from '../../lib/client/wildcards.js'
import { join } from 'node:path'
import { scratchDir } from '../helpers/scratch.js'
import { longTest } from '../helpers/long-test.js'
import { searchFor } from '../../lib/gateway/name-search.js'

test('wildcards match as in a shell, and what is there under that name comes first', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { force: true })
  for (const folder of ['/photos/2024/07', '/photos/2025', '/empty']) await drive.mkdir(folder, { recursive: true })
  const files = [
    '/photos/a.txt',
    '/photos/b.txt',
    '/photos/.hidden.txt',
    '/photos/c.jpg',
    '/photos/2024/d.txt',
    '/photos/2024/07/e.txt',
    '/photos/2025/f.txt',
    '/[2024] one.txt',
    '/2.txt',
    '/star*.txt',
    '/starfish.txt',
    '/What?.mp3',
    `/${'cafe\u0301'}.txt`,
  ]
  for (const path of files) await writeFile(drive, path, '')
  await writeFile(drive, Buffer.from([47, 0xff, 46, 98, 105, 110]), '')
  await drive.symlink('photos', '/link')
  const found = async (pattern: string, options?: MatchOptions): Promise<string[]> =>
    (await matches(drive, pattern, options)).map(({ path }) => path.toString())

  const wanted: Record<string, string[]> = {
    '/photos/*.txt': ['/photos/a.txt', '/photos/b.txt'],
    '/photos/?.*': ['/photos/a.txt', '/photos/b.txt', '/photos/c.jpg'],
    '/photos/[bc].*': ['/photos/b.txt', '/photos/c.jpg'],
    '/photos/[!bc].txt': ['/photos/a.txt'],
    '/photos/.*': ['/photos/.hidden.txt'],
    '/photos/*/*.txt': ['/photos/2024/d.txt', '/photos/2025/f.txt'],
    '/ph*/2025/f.txt': ['/photos/2025/f.txt'],
    '/photos/**/*.txt': [
      '/photos/a.txt',
      '/photos/b.txt',
      '/photos/2024/d.txt',
      '/photos/2024/07/e.txt',
      '/photos/2025/f.txt',
    ],
    '/photos/*/': ['/photos/2024', '/photos/2025'],
    '/lin*/a.txt': ['/link/a.txt'],
    '/[2024] *.txt': ['/[2024] one.txt'],
    '/empty/*': [],
    '/2.txt/*': [],
    '/none/*': [],
    '/*.bin': ['/\ufffd.bin'],
    'photos/*.jpg': ['/photos/c.jpg'],
    '/caf\u00e9.txt': ['/cafe\u0301.txt'],
    '/c*\u00e9.txt': ['/cafe\u0301.txt'],
    '/*fish.txt': ['/starfish.txt'],
    // These paths exist literally, so they are not expanded.
    '/star*.txt': [],
    '/What?.mp3': [],
    '/[2024] one.txt': [],
    '/photos': [],
  }
  for (const [pattern, paths] of Object.entries(wanted)) t.alike(await found(pattern), paths, pattern)
  t.alike(
    await found('/photos/[ab].txt', { isCareful: true }),
    [],
    'brackets alone are part of a name where something goes',
  )
  t.alike(await found('/caf\u00e9.txt', { isExact: true }), [])
  t.ok(Buffer.isBuffer((await matches(drive, '/*.bin'))[0].path), 'names that are no text keep their bytes')

  const [first] = await matches(drive, '/photos/2024/*.txt')
  t.is(inPlace('/mnt/dfs/photos/2024/*.txt', first).toString(), '/mnt/dfs/photos/2024/d.txt')
  t.is(inPlace('*.txt', first).toString(), 'd.txt')
  t.is(inPlace('../2024/*.txt', first).toString(), '../2024/d.txt')
  t.is(
    inPlace('/*', (await matches(drive, '/*'))[0])
      .toString()
      .slice(0, 1),
    '/',
  )
})

longTest('depth hides nothing from **, and does not stop a removal', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { force: true })
  const deep = '/d'.repeat(200)
  await drive.mkdir(deep, { recursive: true })
  await writeFile(drive, `${deep}/last.txt`, '')
  await drive.symlink('/d', `${deep}/loop`)
  t.alike(
    (await matches(drive, '/**/*.txt')).map(({ path }) => path),
    [`${deep}/last.txt`],
  )
  t.is((await matches(drive, '/d/**')).length, 201)
  for (let round = 0; round < 50; round++) {
    await drive.mkdir(`/new${deep}`, { recursive: true })
    await drive.rename('/d', `/new${deep}/d`)
    await drive.rename('/new/d', '/d')
  }
  await drive.rm('/d', { recursive: true })
  t.alike(await matches(drive, '/d*'), [])
})

test('a search pattern may have spaces, question marks and brackets', (t) => {
  const names = ['report 1.txt', 'Report 7.txt', 'report 70.txt', 'my report 7.txt', '[16] Café.jpg', 'a'.repeat(200)]
  const wanted: Record<string, number[]> = {
    'report 7*': [1, 2],
    'report ?.txt': [0, 1],
    'report [16].txt': [0],
    '[16]': [4],
    '[16] *.jpg': [4],
    'cafe *.jpg': [4],
    '7 REPORT': [1, 2, 3],
    [`${'*a'.repeat(90)}b`]: [],
  }
  for (const [text, places] of Object.entries(wanted))
    t.alike(
      names.filter(searchFor(text)),
      places.map((i) => names[i]),
      text,
    )
})
