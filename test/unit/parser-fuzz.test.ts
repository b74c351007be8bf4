/** The parsers of names, file headers, mailboxes and backups accept any input, with work that is linear in its size. */
import test, { type Assert } from 'brittle'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Inventory, listedSet } from '../../lib/backup/layout.js'
import { recordsIn } from '../../lib/backup/members.js'
import { chunksIn, examinePack, PackWriter, readList } from '../../lib/backup/pack.js'
import { readSetHead, writeSetHead } from '../../lib/backup/set.js'
import { Target } from '../../lib/backup/target.js'
import { readWriter } from '../../lib/backup/writer.js'
import { Drive } from '../../lib/drive.js'
import { isDfsError } from '../../lib/errors.js'
import { isTemporaryFile } from '../../lib/history/temporary-files.js'
import { MAX_DEVICE_NAME_BYTES, MAX_NAME_BYTES } from '../../lib/limits.js'
import { matchesAny } from '../../lib/local/patterns.js'
import { readLetter, readRecords, readRuns, writeLetter, writeRecords, writeRuns } from '../../lib/mailbox/formats.js'
import type { Letter } from '../../lib/mailbox/formats.js'
import { chunkId } from '../../lib/seal/chunk.js'
import type { Backend } from '../../lib/store/backends/backend.js'
import { mergeTexts } from '../../lib/text-merge/three-way.js'
import { HostFiles } from '../../lib/transfer/host.js'
import { packedAmong } from '../../lib/transfer/units.js'
import { companionKind, COMPANIONS, isWalDatabase, splitSuffix, withSuffix } from '../../lib/tree/companions.js'
import { conflictName, isConflictName, plainName } from '../../lib/tree/conflict-name.js'
import { Reader } from '../../lib/util/codec.js'
import { mutated, textOf } from '../helpers/fuzzing.js'
import fc from '../helpers/properties.js'
import { scratchDir } from '../helpers/scratch.js'

const RUNS = { numRuns: 500 }
const EMPTY = Buffer.alloc(0)

test('a pattern of local folders matches like its regular expression, without backtracking', async (t) => {
  const check = fc.property(
    textOf(['a', 'b', '😀', '*', '?'], 6),
    textOf(['a', 'b', '😀', '*'], 6),
    (pattern, name) => {
      const expected = new RegExp(`^${pattern.replaceAll('?', '.').replaceAll('*', '.*')}$`, 'u').test(name)
      return matchesAny([pattern], Buffer.from(name)) === expected
    },
  )
  await fc.assert(check, { numRuns: 3000 })
  t.absent(matchesAny([`${'*a'.repeat(127)}b`], Buffer.alloc(MAX_NAME_BYTES, 'a')))
})

test('any name has a valid conflict name, and can be split from its suffix', async (t) => {
  const tokens = ['a', '.', ' (conflict, ', ')', '(', '\xc3\xa4', '\x80', '\n', '-wal', '.wal', 'a'.repeat(31)]
  const names = textOf([...tokens, '\x80'.repeat(120)], 12).map((text) =>
    Buffer.from(`a${text}`.slice(0, MAX_NAME_BYTES), 'latin1'),
  )
  const devices = textOf(['a', '/', '\0', '(', ')', '\xff'.repeat(MAX_DEVICE_NAME_BYTES)], 4).map((text) =>
    Buffer.from(text.slice(0, MAX_DEVICE_NAME_BYTES), 'latin1').toString(),
  )
  const check = fc.property(names, devices, fc.maxSafeInteger(), fc.nat(3), (name, device, sec, taken) => {
    const copy = conflictName(name, device, sec, () => taken-- > 0)
    const { stem, suffix } = splitSuffix(name)
    const isValid = copy.length <= MAX_NAME_BYTES && !copy.includes('/') && !copy.includes(0) && isConflictName(copy)
    return isValid && plainName(name).length > 0 && stem.length > 0 && withSuffix(stem, suffix).equals(name)
  })
  await fc.assert(check, { numRuns: 2000 })
  const surroundings = { foldersInWorkTree: () => [], hasSibling: () => false, isNamesake: () => false }
  for (const filler of ['.', '.a', '#', '1', '-'])
    t.absent(isTemporaryFile(`${filler.repeat(MAX_NAME_BYTES).slice(0, MAX_NAME_BYTES - 1)}!`, surroundings))
})

test('a text beside a text is never taken for a journal, and any header can be judged', async (t) => {
  const starts = ['SQLite format 3\0\x10\0\x02\x02', '12345678DUCK', '\xd9\xd5\x05\xf9\x20\xa1\x63\xd7', '\0'.repeat(8)]
  const header = fc.constantFrom(...starts).chain((start) => mutated(Buffer.from(start, 'latin1')))
  const diary = Buffer.from('Dear diary')
  const check = fc.property(fc.constantFrom(...COMPANIONS), fc.option(header), header, (suffix, own, main) => {
    const kind = companionKind(suffix, own ?? undefined, () => main)
    const isRecognized = !isWalDatabase(main) || suffix === '.wal' || kind === 'companion'
    return isRecognized && companionKind(suffix, diary, () => diary) === 'ordinary'
  })
  await fc.assert(check, RUNS)
  t.pass()
})

test('a text merge invents no text, and keeps a change of one side', async (t) => {
  const text = textOf(['a\n', 'b\n', '\n', '\r\n', '__proto__', 'constructor', '😀'], 8)
  const check = fc.property(text, text, text, (one, base, other) => {
    const [both, single] = [mergeTexts(one, base, other), mergeTexts(one, base, base)]
    const isSmall = !('merged' in both) || both.merged.length <= one.length + other.length
    return isSmall && 'merged' in single && single.merged === one
  })
  await fc.assert(check, { numRuns: 200 })
  t.pass()
})

test('a copy finds refs in a packed-refs of any shape and size', async (t) => {
  const path = join(scratchDir(t), 'packed-refs')
  const wanted = new Set(['refs/a', 'refs/b'])
  const found = async (content: string | Buffer) => {
    writeFileSync(path, content)
    return [...(await packedAmong(new HostFiles(), path, wanted))].sort().join()
  }
  const check = fc.property(textOf(['1 refs/a', '1 refs/b', '\n', '\n', '\0', '^'], 8), async (text) => {
    const refs = text.split('\n').map((line) => line.slice(line.indexOf(' ') + 1))
    return (await found(text)) === [...wanted].filter((ref) => refs.includes(ref)).join()
  })
  await fc.assert(check)
  t.is(await found(`${' refs/'.repeat(2e6)}\n1 refs/b`), 'refs/b')
  t.is(await found(`${'#'.repeat((4 << 20) - 5)}\n1 refs/a\n`), 'refs/a', 'a line can span two blocks')
})

// --- mailboxes ------------------------------------------------------------------

const head = (n: number) => {
  const incarnation = Buffer.alloc(16)
  incarnation.writeUInt32LE(n)
  return { incarnation, device: Buffer.alloc(32), hash: Buffer.alloc(32), first: 1, seq: 2 }
}

function letterOf(logs: number, bundles: number): Buffer {
  const letter: Letter = {
    clockMs: 1,
    report: EMPTY,
    hello: { kind: 'full', name: 'desk', certificate: undefined, protocol: 2, release: '2.0' },
    hasLeft: false,
    heads: Array.from({ length: logs }, (_, n) => head(n)),
    bundles: Array.from({ length: bundles }, () => ({ name: 'a', from: new Map(), to: new Map() })),
    ...{ packs: ['a'], damaged: ['a'] },
    ...{ certificates: [EMPTY], wants: [Buffer.alloc(32)], departures: [EMPTY] },
  }
  return writeLetter(letter)
}

const runsOf = (runs: number, entries: number) =>
  writeRuns(Array(runs).fill({ ...head(0), entries: Array(entries).fill({ signed: EMPTY, sealed: EMPTY }) }))

test('the objects of a mailbox are read, or refused with EIO', async (t) => {
  for (const [read, valid] of [
    [readLetter, letterOf(1, 2)],
    [readRuns, runsOf(2, 5)],
    [readRecords, writeRecords([{ bytes: Buffer.from('one') }, { bytes: EMPTY }])],
  ] as const) {
    const outcomes = new Set<string>()
    const check = fc.property(mutated(valid), (bytes) => {
      try {
        read(new Reader(bytes))
        outcomes.add('read')
      } catch (error) {
        if (!isDfsError(error, 'EIO')) throw error
        outcomes.add('refused')
      }
    })
    await fc.assert(check, RUNS)
    t.is(outcomes.size, 2, read.name)
  }
})

test('nested lists in a mailbox have a limit', async (t) => {
  t.is(readLetter(new Reader(letterOf(100, 100))).bundles.length, 100)
  await t.exception(() => readLetter(new Reader(letterOf(1025, 1025))), /too large/)
  await t.exception(() => readRuns(new Reader(runsOf(3, 100_000))), /too large/)
})

// --- backups --------------------------------------------------------------------

/** Calls `work` with a target that keeps its objects in memory. */
async function withTarget(t: Assert, work: (target: Target) => Promise<void>): Promise<void> {
  const scratch = scratchDir(t)
  const drive = await Drive.create(join(scratch, 'store'))
  t.teardown(() => drive.close())
  const objects = new Map<string, Buffer>()
  const backend = {
    put: async (name: string, source: Buffer | string) =>
      void objects.set(name, typeof source === 'string' ? readFileSync(source) : Buffer.from(source)),
    read: async (name: string, offset: number, length: number) =>
      Buffer.from(objects.get(name)!.subarray(offset, offset + length)),
  } as unknown as Backend
  const options = { address: `file://${scratch}`, credentials: {}, keys: drive.keys, scratchDir: scratch }
  await Target.use({ ...options, signal: new AbortController().signal, mailbox: { tag: EMPTY, backend } }, work)
}

test('a damaged pack is never intact, and yields a limited number of chunks', (t) =>
  withTarget(t, async (target) => {
    const writer = new PackWriter(target, () => 'packs/a')
    for (const chunk of ['one', 'two', 'three'].map((text) => Buffer.from(text)))
      await writer.add(chunkId(chunk), chunk)
    await writer.flush()
    const valid = (await target.read(writer.written[0]))!
    const check = fc.property(mutated(valid), async (bytes) => {
      const pack = await target.put('packs/a', bytes)
      const list = (await readList(target, pack)) ?? []
      const { isIntact, ids } = await examinePack(target, pack, await target.read(pack))
      const isInside = list.every(({ offset, length }) => offset + length <= bytes.length)
      return isInside && isIntact === bytes.equals(valid) && ids.length <= bytes.length / 4
    })
    await fc.assert(check, RUNS)
    t.is([...chunksIn(Buffer.alloc(16 << 20, Buffer.of(1, 0, 0, 0, 7)), undefined)].length, 16_384)
    t.is(await target.read({ name: 'packs/a', bytes: 2 ** 40 }), undefined, 'a huge object is not loaded')
  }))

test('a record of a backup that is sealed but malformed counts as damaged', (t) =>
  withTarget(t, async (target) => {
    const objects = [{ name: 'a', bytes: 1 }]
    const setHead = { fingerprint: Buffer.alloc(32), signed: Buffer.alloc(9), partItems: objects, packItems: objects }
    const set = await writeSetHead(target, '1', setHead)
    const samples = [
      Buffer.from((await target.readRecord(set.head))!),
      writeRecords([{ bytes: Buffer.from('one') }]),
      Buffer.from('{"device":"a","deviceName":"b","backupName":"c"}'),
      Buffer.from('null'),
    ]
    const records = fc.constantFrom(...samples).chain((sample) => mutated(sample))
    const check = fc.property(records, async (plain) => {
      const object = await target.putRecord(`writers/${'0'.repeat(40)}`, plain)
      const writer = await readWriter(target, new Inventory([object]))
      const members = (await recordsIn(target, object)) ?? []
      const head = await readSetHead(target, listedSet(object), Buffer.alloc(32))
      return !head && members.length <= plain.length && (writer === undefined || typeof writer.device === 'string')
    })
    await fc.assert(check, RUNS)
    t.pass()
  }))
