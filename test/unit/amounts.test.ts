/** Sizes, durations and dates as people write them. */
import test from 'brittle'
import { parseSize, parseSeconds, settingText } from '../../bin/amounts.js'
import { parseTime } from '../../bin/time.js'
import { readBytes, readSpan, shortSize, shortSpan, type Amount } from '../../lib/util/amounts.js'
import { parseBytes, parseDuration } from '../../lib/util/units.js'
import { codeOf } from '../helpers/scratch.js'

const MINUTE = 60_000
const DAY = 24 * 60 * MINUTE
const GIB = 2 ** 30
/** A Thursday. */
const NOW = new Date(2026, 11, 24, 12).getTime()

const valueOf = (amount: Amount): number | string => ('value' in amount ? amount.value : amount.problem)

test('sizes, with separators of any language', (t) => {
  const sizes: [string, number][] = [
    ['20G', 20 * GIB],
    ['20 gb', 20 * GIB],
    ['20 GiB', 20 * GIB],
    ['20 gigabytes', 20 * GIB],
    ['20 Go', 20 * GIB],
    ['20 ГБ', 20 * GIB],
    ['1,5 GB', 1.5 * GIB],
    ['1.5G', 1.5 * GIB],
    ['0.125G', GIB / 8],
    ['1 000 GB', 1000 * GIB],
    ['1\u00a0000 GB', 1000 * GIB],
    ["1'000 GB", 1000 * GIB],
    ['1.000.000 KB', 1_024_000_000],
    ['1,000.5 GB', 1000.5 * GIB],
    ['1.000,5 GB', 1000.5 * GIB],
    ['20', 20],
    ['0', 0],
  ]
  for (const [text, bytes] of sizes) t.is(valueOf(readBytes(text)), bytes, text)
  for (const text of ['1.000 GB', '1,000 GB', '1.250T'])
    t.ok(`${valueOf(readBytes(text))}`.startsWith('may be 1'), text)
  for (const text of ['', 'G', '-1G', '1e3', '20 20 G', '1.2.3G', '9999999P']) t.ok('problem' in readBytes(text), text)
  for (const text of ['20M/s', '20 MB/s', '20 MB per second'])
    t.is(valueOf(readBytes(text, { isRate: true })), 20 * 2 ** 20, text)
  for (const text of ['20 Mbit/s', '20Mbps', '20 Mb/s'])
    t.ok(`${valueOf(readBytes(text, { isRate: true }))}`.includes('bits'), text)
})

test('spans of time, in words', (t) => {
  const spans: [string, number][] = [
    ['30 days', 30 * DAY],
    ['1 day', DAY],
    ['30 min', 30 * MINUTE],
    ['1d12h', 1.5 * DAY],
    ['1 day, 12 hours', 1.5 * DAY],
    ['an hour and 5 minutes', 65 * MINUTE],
    ['1,5 h', 90 * MINUTE],
    ['2 Weeks', 14 * DAY],
    ['3 months', 90 * DAY],
    ['1y', 365 * DAY],
    ['0', 0],
  ]
  for (const [text, ms] of spans) t.is(valueOf(readSpan(text)), ms, text)
  for (const text of ['', '30', '3x', '2M', '1.000 days', 'soon', '30 days later'])
    t.ok('problem' in readSpan(text), text)
})

test('settings keep what every version understands, and the words of a person where it does', async (t) => {
  for (const ms of [0, 1, 1500, 90 * MINUTE, 30 * DAY]) t.is(parseDuration(shortSpan(ms)), ms)
  for (const bytes of [0, 1, 65_537, 3 * 2 ** 20, 1.5 * GIB]) t.is(parseBytes(shortSize(bytes)), bytes)
  const kept = [
    ['retention', '30 days', '30d'],
    ['retention', '30d', '30d'],
    ['retention', '1d12h', '36h'],
    ['lost-after', 'Never', 'never'],
    ['repair-rate', '20 MB/s', '20M'],
    ['replication', '3', '3'],
  ]
  for (const [name, given, text] of kept) t.is(settingText(name, given), text, given)
  for (const [name, given] of [
    ['repair-rate', '1.000 MB'],
    ['retention', '30'],
  ])
    t.is(await codeOf(() => settingText(name, given)), 'USAGE', given)
  t.is(await codeOf(() => parseSize('--cache', '1.000 GB')), 'USAGE')
  t.alike(
    ['90', '5m', '1 hour'].map((text) => parseSeconds('--wait', text, 0, 9999)),
    [90, 300, 3600],
  )
  t.is(await codeOf(() => parseSeconds('--wait', '5h', 0, 9999)), 'USAGE')
})

test('times: how long ago, and dates as people and programs write them', (t) => {
  const day = (text: string): number => new Date(`${text}T00:00`).getTime()
  const times: [string, number][] = [
    ['2 hours ago', NOW - 120 * MINUTE],
    ['3 days ago', NOW - 3 * DAY],
    ['a week ago', NOW - 7 * DAY],
    ['30 min', NOW - 30 * MINUTE],
    ['yesterday', NOW - DAY],
    ['2026-12-18 9:30', day('2026-12-18') + 570 * MINUTE],
    ['2026-12-18 09:30 UTC', Date.UTC(2026, 11, 18, 9, 30)],
    ['2026-12-18T09:30+0200', Date.UTC(2026, 11, 18, 7, 30)],
    ['18.12.2026', day('2026-12-18')],
    ['18/12/2026', day('2026-12-18')],
    ['12/18/2026', day('2026-12-18')],
    ['20261218', day('2026-12-18')],
    ['18 December 2026 2:30 pm', day('2026-12-18') + 870 * MINUTE],
    ['Dec 18 09:30', day('2026-12-18') + 570 * MINUTE],
    ['Dec 28', day('2025-12-28')],
    ['Fri, 18 Dec 2026 09:30 +0100', Date.UTC(2026, 11, 18, 8, 30)],
    ['yesterday 9:30', day('2026-12-23') + 570 * MINUTE],
    ['monday', day('2026-12-21')],
    ['9:30', day('2026-12-24') + 570 * MINUTE],
    ['@1766534400', 1_766_534_400_000],
    ['1766534400000', 1_766_534_400_000],
  ]
  for (const [text, ms] of times) t.is(parseTime(text, NOW), ms, text)
})

test('a day that does not exist, is still to come, or may be two is refused', async (t) => {
  const wrong: [string, RegExp][] = [
    ['2026-02-30', /February 2026 has 28 days/],
    ['2025-02-29', /February 2025/],
    ['31.4.2026', /April 2026 has 30 days/],
    ['2026-13-01', /no month 13/],
    ['2026-05-01 24:30', /is not a time of day/],
    ['01/02/2026', /order of day and month is ambiguous/],
    ['2027-12-18', /in the future/],
    ['18:00', /in the future/],
    ['2026-12-18 09:30 CET', /write the time zone as/],
    ['2M', /minutes or months/],
    ['3', /invalid time/],
    ['3 days later', /invalid time/],
    ['', /invalid time/],
  ]
  for (const [text, why] of wrong) await t.exception(() => parseTime(text, NOW), why, text)
})
