import test from 'brittle'
import type { Condition } from '../../lib/alerts/alert.js'
import { conditionsOf } from '../../lib/alerts/conditions.js'
import { advance, type Schedule } from '../../lib/alerts/schedule.js'
import type { DeviceStatus, DriveStatus } from '../../lib/api.js'

const MINUTE = 60_000
const DAY_MINUTES = 24 * 60

const found = (code: string, rest = {}): Condition[] => {
  const verdict = { code, level: 'danger', title: 'Title', text: 'secret.txt', others: [] }
  return conditionsOf({ verdict, ...rest } as unknown as DriveStatus, [], 0)
}

/** Looks once a minute, with a restart in between, and returns the alerts with their minutes. */
function alertsOver(minutes: number, conditionsAt: (minute: number) => Condition[], wallPerAwake = 1): string[] {
  let schedule: Schedule = {}
  return Array.from({ length: minutes }, (_, minute) => {
    schedule = JSON.parse(JSON.stringify(schedule)) as Schedule
    const now = { awakeMs: minute * MINUTE, wallMs: minute * MINUTE * wallPerAwake }
    return advance(schedule, conditionsAt(minute), now).alerts.map(({ state }) => `${minute} ${state}`)
  }).flat()
}

test('a lasting problem is sent once, repeated weekly, and ended', (t) => {
  const alerts = alertsOver(9 * DAY_MINUTES, (minute) => (minute < 8 * DAY_MINUTES ? found('damaged') : []))
  t.alike(alerts, ['0 begun', `${7 * DAY_MINUTES} repeated`, `${8 * DAY_MINUTES + 10} ended`])
})

test('hours offline give no alert, however long the machine sleeps in between', (t) => {
  t.alike(
    alertsOver(600, () => found('only-here'), 100),
    [],
  )
  t.alike(
    alertsOver(DAY_MINUTES + 5, () => found('only-here')),
    [`${DAY_MINUTES} begun`],
  )
})

test('a hundred conflicts in a row give one alert an hour', (t) => {
  const alerts = alertsOver(300, (minute) => found('conflicts', { conflicts: Math.min(100, minute + 1) }))
  t.alike(alerts, ['1 begun', '61 repeated', '121 repeated'])
})

test('a problem that comes and goes is not sent each time', (t) => {
  t.alike(
    alertsOver(59, (minute) => (minute % 2 ? [] : found('disk-full'))),
    ['0 begun'],
  )
})

test('the alert for lost files names none', (t) => {
  t.is(found('lost', { lost: { files: 2 } })[0].text, 'No device has the contents of 2 files.')
})

test('backups and absent devices give conditions', (t) => {
  const status = {
    backups: [
      { name: 'usb', isOverdue: true },
      { name: 'cloud', failure: {} },
    ],
  } as unknown as DriveStatus
  const devices = [{ name: 'laptop', role: 'full', lastSeenMs: 0 }] as DeviceStatus[]
  const codesAfter = (days: number) =>
    conditionsOf(status, devices, days * DAY_MINUTES * MINUTE).map(({ code }) => code)
  t.alike(codesAfter(13), ['backup-overdue', 'backup-failed'])
  t.is(codesAfter(15).at(-1), 'absent')
})
