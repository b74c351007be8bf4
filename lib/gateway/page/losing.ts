/** Warns before an action that cannot be undone, and offers to turn on the drive's history. */
import { get, queryOf } from './api.js'
import { changeSetting } from './history-loss.js'
import { homePlace } from './places.js'
import { choose } from './questions.js'
import type { Setting } from './types.js'

const TITLE = 'This cannot be undone'
const TURN_ON = 'Turn on history and continue'

export const HISTORY_IS_OFF =
  'History is off, so deleted and replaced files cannot be restored. If you turn it on, dfs keeps them for up to 30 days, as long as the disk has room.'

export async function turnOnHistory(): Promise<void> {
  // Another device may have set a longer retention since the page was loaded.
  await changeSetting({ name: 'retention', default: '0' }, 'auto')
}

/** Resolves to whether the action may proceed. `action` is the label of the button, such as 'Delete'. */
export async function mayLose(action: string): Promise<boolean> {
  const proceed = `${action} permanently`
  if (homePlace() !== '') {
    const text = 'Your login is limited to one folder, so you cannot restore files from this page.'
    return (await choose(TITLE, text, [proceed])) !== undefined
  }
  const settings = await get<Setting[]>(queryOf('config'))
  const { value, default: usual } = settings.find(({ name }) => name === 'retention')!
  if (!/^0\D*$/.test(value ?? usual)) return true
  const choice = await choose(TITLE, HISTORY_IS_OFF, [TURN_ON, proceed])
  if (choice === TURN_ON) await turnOnHistory()
  return choice !== undefined
}
