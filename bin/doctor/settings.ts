/** Suggests the settings that new drives have. A setting that the user has chosen is not suggested again. */
import type { DriveStatus, SettingStatus } from '../../lib/api.js'
import { isMerged } from '../../lib/order/engines.js'
import { ok, warning, type Outcome } from './check.js'

const SUGGESTIONS = [
  {
    name: 'whole-folders',
    text: 'Repositories, browser profiles and databases of many files can be damaged if two devices change them at once.',
    fix: 'Run `dfs config set whole-folders on` to keep the version of each device, or set it to `off` to hide this warning.',
  },
  {
    name: 'set-aside',
    text: 'A device that is away for 60 days has to resync, even if waiting for it costs nothing.',
    fix: 'Run `dfs config set set-aside auto` to wait for up to a year, or set it to `60d` to hide this warning.',
  },
]

export function checkSettings({ order = 'causal' }: DriveStatus, settings: SettingStatus[]): Outcome {
  const due = SUGGESTIONS.filter((one) => settings.some(({ name, value }) => name === one.name && value === null))
  if (!isMerged(order) || due.length === 0) return ok('There are no settings to suggest.')
  return warning(due.map(({ text }) => text).join(' '), due.map(({ fix }) => fix).join(' '))
}
