import type { Command } from 'commander'
import type { SettingStatus } from '../../lib/api.js'
import { noteMinutes, settingText } from '../amounts.js'
import { confirmLoss, shouldAsk } from '../confirm-loss.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { retentionLossText } from '../history-loss.js'
import { visible, writeJson, writeLine } from '../output.js'
import { writeTable } from '../table.js'

interface Options extends GlobalOptions { json?: boolean; dir?: string; yes?: boolean }

const isDefault = (setting: SettingStatus): boolean => (setting.value ?? setting.default) === setting.default

export function define(command: Command): void {
  command
    .description(`Shows or changes the settings of the drive, which all its devices share. A change reaches
connected devices immediately, and the others when they next connect.

In durations, m and min mean minutes, and mo means months of 30 days.

With --dir, the replication setting applies to one folder and everything in it. A subfolder can
override it.`)
    .option('--dir <path>', 'show or change the replication of this folder in the drive')
    .option('-y, --yes', 'do not ask before a shorter retention drops history')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Actions:
  list             list all settings with their values (the default)
  get NAME         print the value of a setting
  set NAME VALUE   change a setting
  unset NAME       reset a setting to its default

Examples:
  dfs config
  dfs config set retention 30d
  dfs config set replication 3
  dfs config set replication 1 --dir /scratch
  dfs config get lost-after`)
    .action((action: string | undefined, name: string | undefined, value: string | undefined, options: Options) => run(command, async (context) => {
      const drive = await context.drive()
      const dir = options.dir === undefined ? undefined : await context.onePath(options.dir, 'followed')
      if (action === undefined || action === 'list') {
        const settings = await drive.config(dir)
        if (options.json) return writeJson({ settings })
        return writeTable([['NAME', 'VALUE', 'DESCRIPTION'], ...settings.map((s) => [s.path === undefined ? s.name : `${s.name} of ${visible(s.path)}`, isDefault(s) ? `${s.default} (default)` : s.value!, s.about])])
      }
      if (name === undefined) throw usage(`dfs config ${action} requires the name of a setting; list the settings with dfs config`)
      const change = async (to: string | null): Promise<void> => {
        if (name === 'retention' && dir === undefined && shouldAsk(options)) {
          const retention = to ?? (await drive.config()).find((s) => s.name === name)!.default
          await confirmLoss(await retentionLossText(drive, retention), 'Change the retention?')
        }
        await drive.setConfig(name, to, dir)
      }
      switch (action) {
        case 'get': {
          const setting = (await drive.config(dir)).find((s) => s.name === name)
          if (!setting) throw usage(`unknown setting "${name}"; list the settings with dfs config`)
          return options.json ? writeJson(setting) : writeLine(setting.value ?? setting.default)
        }
        case 'set':
          if (value === undefined) throw usage(`dfs config set ${name} requires a value`)
          await change(settingText(name, value))
          if (name === 'retention' || name === 'lost-after') noteMinutes(context, name, value)
          break
        case 'unset':
          await change(null)
          break
        default:
          throw usage(`unknown action '${action}'; use list, get, set or unset`)
      }
      const setting = (await drive.config(dir)).find((s) => s.name === name)!
      if (options.json) return writeJson(setting)
      const { placement } = await drive.status()
      // The plan follows a moment later, and full devices report their capacity only once they have the setting.
      const possible = name === 'replication' ? (await drive.devices()).filter(({ role, isAway, placement: p }) => p && !isAway && !p.isLeaving && !p.isLost && (p.capacityBytes ?? role === 'full')).length : Infinity
      if (placement && possible < placement.wanted) {
        context.notice(`replication is ${placement.wanted}, but ${possible === 0 ? 'no device' : possible === 1 ? 'only one device' : `only ${possible} devices`} can store data so far; add a device, or offer the space of a storage device with dfs devices set DEVICE --capacity SIZE`)
      }
      const where = dir === undefined ? '' : ` of ${visible(dir)}`
      if (dir !== undefined && !placement) context.notice('this has no effect yet, because every device stores everything; set the number of copies for the whole drive first, for example with dfs config set replication 2')
      context.say(`${name}${where} is ${isDefault(setting) ? `${setting.default}, the default` : setting.value}.`)
    }))
}
