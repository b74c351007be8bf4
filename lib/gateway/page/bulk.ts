/** Runs an action on many items. It goes on after a failure, asks once about all name clashes, and reports the result. */
import { isPassing } from './api.js'
import { number, plural, sentence } from './format.js'
import { linksAt } from './ending-links.js'
import { mayLose } from './losing.js'
import { announce, type Undo } from './notices.js'
import { nameOf } from './places.js'
import { choose } from './questions.js'

export type Choice = 'Keep both' | 'Replace' | 'Skip'

export interface Outcome<T> {
  done: T[]
  skipped: T[]
  failures: { item: T; error: Error }[]
}

export interface Clashes<T> {
  isClash(error: unknown): boolean
  /** The place that is taken. */
  takenBy(item: T): string
  mayReplace(item: T): boolean
}

let runningSteps = 0

// The page carries out an action item by item, so leaving it would stop part of the way.
window.addEventListener('beforeunload', (event) => {
  if (runningSteps > 0) event.preventDefault()
})

/** Calls `step` for each item, and again with the user's choice for those whose names have turned out to be taken. */
export async function forEachItem<T>(
  items: readonly T[],
  step: (item: T, choice?: Choice) => Promise<unknown>,
  clashes?: Clashes<T>,
): Promise<Outcome<T>> {
  const outcome: Outcome<T> = { done: [], skipped: [], failures: [] }
  const clashing: T[] = []
  const run = async (item: T, choice?: Choice): Promise<void> => {
    runningSteps++
    await step(item, choice).then(
      () => outcome.done.push(item),
      (error: Error) =>
        !choice && clashes?.isClash(error) ? clashing.push(item) : outcome.failures.push({ item, error }),
    )
    runningSteps--
  }
  for (const item of items) await run(item)
  if (!clashes || clashing.length === 0) return outcome
  try {
    const choice = await chooseForClashes(clashing.map(clashes.takenBy), {
      mayReplace: clashing.every(clashes.mayReplace),
      maySkip: items.length > clashing.length,
    })
    if (choice === undefined || choice === 'Skip') outcome.skipped = clashing
    else for (const item of clashing) await run(item, choice)
  } catch (error) {
    outcome.failures.push(...clashing.map((item) => ({ item, error: error as Error })))
  }
  return outcome
}

/** Resolves to undefined if the user cancels. */
export async function chooseForClashes(
  taken: readonly string[],
  { mayReplace, maySkip }: { mayReplace: boolean; maySkip: boolean },
): Promise<Choice | undefined> {
  const [first, isOne] = [`“${nameOf(taken[0])}”`, taken.length === 1]
  const links = mayReplace ? await linksAt(taken) : []
  const text = [
    isOne ? `${first} already exists.` : `${number(taken.length)} items already exist, including ${first}.`,
    ...(links.length > 0 ? [`If you replace “${nameOf(links[0])}”, its share link may show the new file.`] : []),
  ]
  const choices = (['Keep both', 'Replace', 'Skip'] as const).filter(
    (one) => (one !== 'Replace' || mayReplace) && (one !== 'Skip' || maySkip),
  )
  const choice = await choose(isOne ? 'This name is taken' : 'These names are taken', text.join(' '), choices)
  return choice === 'Replace' && !(await mayLose('Replace')) ? undefined : choice
}

export interface Wording {
  /** Such as 'moved'. */
  verb: string
  /** Follows the count, such as ' to “photos”'. */
  where?: string
  /** Further lines. */
  remarks?: readonly string[]
}

/** Tells the user what has happened. The result for several items stays until it is dismissed. */
export function report(
  { done, skipped, failures }: Outcome<{ place: string }>,
  { verb, where = '', remarks = [] }: Wording,
  undo?: Undo,
): void {
  const total = done.length + skipped.length + failures.length
  if (total === 1 && failures.length === 1) throw failures[0].error
  if (total === skipped.length) return
  const count = done.length < total ? `${number(done.length)} of ${plural(total, 'item')}` : plural(total, 'item')
  announce({
    text: `${sentence(verb)} ${total === 1 ? `“${nameOf(done[0].place) || 'All files'}”` : count}${where}.`,
    details: [
      ...failures.map(({ item, error }) =>
        isPassing(error)
          ? `“${nameOf(item.place)}” may not have been ${verb}, and Undo does not cover it. ${sentence(error.message)}`
          : `“${nameOf(item.place)}” was not ${verb}. ${sentence(error.message)}`,
      ),
      ...skipped.map(({ place }) => `“${nameOf(place)}” was skipped, because its name is taken.`),
      ...remarks,
    ],
    isError: failures.length > 0,
    isLasting: total > 1 || remarks.length > 0,
    undo: done.length > 0 ? undo : undefined,
  })
}
