import test from 'brittle'
import { Alarm } from '../../lib/util/alarm.js'
import { SimNetwork } from '../sim/network.js'

/** An alarm on simulated time. `note(name)` makes a callback that records its name and the time in `runs`. */
function setup(): { alarm: Alarm; time: SimNetwork; runs: string[]; note: (name: string) => () => void } {
  const time = new SimNetwork({ seed: 1 })
  const alarm = new Alarm({
    nowMs: () => time.nowMs,
    after: (ms, run) => time.after(ms, run),
    every: (ms, run) => time.every(ms, run),
    soon: (run) => void time.after(0, run),
  })
  const runs: string[] = []
  return { alarm, time, runs, note: (name) => () => void runs.push(`${name} ${time.nowMs}`) }
}

const SCHEDULES: Record<string, (alarm: Alarm, run: () => void) => void> = {
  after: (alarm, run) => alarm.after(10, run),
  soon: (alarm, run) => alarm.soon(run),
  every: (alarm, run) => alarm.every(10, run),
}

test('an alarm that runs once is unset in its callback, and can be set again there', (t) => {
  const { alarm, time, runs, note } = setup()
  alarm.after(10, () => {
    t.absent(alarm.isSet)
    alarm.soon(() => {
      t.absent(alarm.isSet)
      alarm.after(5, note('last'))
    })
    t.ok(alarm.isSet)
  })
  time.run(14)
  t.ok(alarm.isSet)
  time.run(100)
  t.alike(runs, ['last 15'])
  t.absent(alarm.isSet)
})

test('a repeating alarm stays set until it is cancelled', (t) => {
  const { alarm, time, runs, note } = setup()
  alarm.every(10, note('tick'))
  time.run(25)
  t.ok(alarm.isSet)
  alarm.cancel()
  time.run(100)
  t.alike(runs, ['tick 10', 'tick 20'])
})

test('setting an alarm replaces its previous schedule', (t) => {
  for (const [first, setFirst] of Object.entries(SCHEDULES)) {
    for (const [second, setSecond] of Object.entries(SCHEDULES)) {
      const { alarm, time, runs, note } = setup()
      setFirst(alarm, note('first'))
      setSecond(alarm, note('second'))
      time.run(15)
      t.alike(runs, [second === 'soon' ? 'second 0' : 'second 10'], `${first}, then ${second}`)
    }
  }
})

test('a cancelled alarm can be set again, and a closed one cannot', (t) => {
  for (const [name, set] of Object.entries(SCHEDULES)) {
    const { alarm, time, runs, note } = setup()
    set(alarm, note('cancelled'))
    alarm.cancel()
    t.absent(alarm.isSet, name)
    time.run(100)
    set(alarm, note('closed'))
    t.ok(alarm.isSet, name)
    alarm.close()
    alarm.close()
    set(alarm, note('late'))
    t.absent(alarm.isSet, name)
    time.run(200)
    t.alike(runs, [], name)
  }
})
