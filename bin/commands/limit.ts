import { Option, type Command } from 'commander'
import type { TrafficLimits } from '../../lib/api.js'
import { MAX_LIMIT_BYTES_PER_S, MIN_LIMIT_BYTES_PER_S } from '../../lib/limits.js'
import { pauseText } from '../../lib/status/pause-text.js'
import { parseSize } from '../amounts.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { writeJson, writeLine } from '../output.js'
import { limitsText, meteredText } from '../traffic-text.js'
import { withTraffic } from '../with-traffic.js'

type Options = GlobalOptions & {
  up?: string
  down?: string
  lan?: boolean
  metered?: TrafficLimits['metered']
  json?: boolean
}

export function define(command: Command): void {
  command
    .description(
      `Shows or changes the bandwidth limits of this device. A limit is in bytes per second, and applies
to all other devices, back ends and backups together. Names, and files that a program is
reading, go first. Settings that you do not give stay as they are, and all survive a restart.`,
    )
    .option('--up <rate>', 'limit uploads, for example to 500K; "off" removes the limit')
    .option('--down <rate>', 'limit downloads, for example to 5M; "off" removes the limit')
    .option('--lan', 'apply the limits on the local network and to folders too (the default)')
    .option('--no-lan', 'do not limit devices on the local network, or back ends and backups in folders')
    .addOption(
      new Option(
        '--metered <action>',
        'what to do while NetworkManager reports a metered connection; initially ignore',
      ).choices(['pause', 'ignore']),
    )
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs limit
  dfs limit --up 500K --down 5M
  dfs limit --up off
  dfs limit --metered pause`,
    )
    .action((options: Options) =>
      run(command, async (context) => {
        const limits = {
          upBytesPerS: parseRate('--up', options.up),
          downBytesPerS: parseRate('--down', options.down),
          limitsLan: options.lan,
          metered: options.metered,
        }
        const isChange = Object.values(limits).some((value) => value !== undefined)
        const traffic = await withTraffic(context, (device) => (isChange ? device.setLimits(limits) : device.traffic()))
        if (options.json) return writeJson(traffic)
        const text = [
          `Limits:  ${limitsText(traffic) ?? 'none'}`,
          `Metered: ${meteredText(traffic) ?? 'do not pause on metered connections'}`,
          ...(traffic.pausedBy ? [`${pauseText(traffic)}.`] : []),
        ].join('\n')
        return isChange ? context.say(text) : writeLine(text)
      }),
    )
}

/** Null means unlimited. */
function parseRate(name: string, text: string | undefined): number | null | undefined {
  if (text === undefined) return undefined
  if (/^(?:off|none|unlimited|0)$/i.test(text.trim())) return null
  const bytesPerS = parseSize(name, text, ', or "off"', true)
  if (bytesPerS < MIN_LIMIT_BYTES_PER_S || bytesPerS > MAX_LIMIT_BYTES_PER_S)
    throw usage(`${name} expects 10K to 2G bytes per second, such as 500K, or "off", not '${text}'`)
  return bytesPerS
}
