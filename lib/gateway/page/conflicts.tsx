/** Shows files that were changed on two devices at once: both sides, and a choice that can be undone. */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { ask, call, get, queryOf } from './api.js'
import { Pair, type Half } from './compare.js'
import { authorOf } from './device-names.js'
import { bytes, exactly } from './format.js'
import { Icon } from './icons.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import { mayLose } from './losing.js'
import { Merge } from './merge.js'
import { attempt, notify } from './notices.js'
import { folderTextOf, nameOf, pathArg, placeOfPath, urlOf } from './places.js'
import type { Conflict, Session, Side } from './types.js'
import { ConflictBranch, ConflictHeader, FolderChoice, type ChoiceProps } from './folder-conflict.js'
import { undoable } from './undoable.js'

const MAX_MERGED_BYTES = 1 << 20
const RELOAD_MS = 5000

export function Conflicts({ session, onChanged }: { session: Session; onChanged(): void }): JSX.Element {
  const [isWaiting, setWaiting] = useState(false)
  const {
    value: all,
    error,
    reload,
  } = useLoaded<Conflict[]>(queryOf('conflicts'), {
    followsDrive: true,
    everyMs: isWaiting ? RELOAD_MS : undefined,
  })
  const load = (): void => {
    reload()
    onChanged()
  }
  const files = all?.filter(({ folder, branch }) => !folder && !branch).length ?? 0
  useEffect(() => {
    // The arrival of contents is not a change of the drive.
    setWaiting(all?.some(({ folder }) => folder?.versions.some(({ isComplete }) => !isComplete)) ?? false)
  }, [all])
  return (
    <main class="sheet" tabIndex={0}>
      <h1>Conflicts</h1>
      {!all && <Pending error={error} />}
      {all?.length === 0 && (
        <p class="nothing quiet">
          <Icon name="check" size={44} />
          No conflicts. When a file is changed on two devices at once, dfs keeps both versions, and you can choose
          between them here.
        </p>
      )}
      {session.mayWrite && files > 1 && (
        <p class="actions">
          <button
            type="button"
            onClick={() => attempt(() => call('resolveConflict', { path: '/', keep: 'both' }).then(load))}
          >
            Keep every version of all {files} files
          </button>
        </p>
      )}
      {all?.map((conflict) => {
        const Card = conflict.folder ? FolderChoice : conflict.branch ? ConflictBranch : Choice
        return <Card conflict={conflict} session={session} key={conflict.aside.path} onChanged={load} />
      })}
    </main>
  )
}

/** The checks run one at a time, so that a long list leaves connections for the user's clicks. */
let checking: Promise<unknown> = Promise.resolve()

/** Judges by the start of the files. */
async function mayMerge(sides: Side[]): Promise<boolean> {
  if (sides.some(({ type, size }) => type !== 'file' || size > MAX_MERGED_BYTES)) return false
  for (const side of sides.filter(({ size }) => size > 0)) {
    const reading = checking.then(async () =>
      (await ask('GET', urlOf(placeOfPath(side)), undefined, { range: 'bytes=0-4095' })).text(),
    )
    checking = reading.catch(() => {})
    // The last character may be cut.
    if (/\0|\uFFFD./s.test(await reading)) return false
  }
  return true
}

/** Whether both sides are still as the page shows them. */
async function isCurrent(shown: Pick<Conflict, 'aside' | 'plain'>): Promise<boolean> {
  const stateOf = ({ aside, plain }: typeof shown): string =>
    JSON.stringify([aside, plain].map((side) => [side?.path, side?.size, side?.mtimeMs]))
  return (await get<Conflict[]>(queryOf('conflicts'))).map(stateOf).includes(stateOf(shown))
}

function Choice({ conflict: { aside, plain, isLaterSave }, session, onChanged }: ChoiceProps): JSX.Element {
  const [isOpen, open] = useState(false)
  const [isMerging, setMerging] = useState(false)
  const place = placeOfPath(plain ?? aside)
  const name = nameOf(place)
  const sides = [plain, aside].filter((side) => side !== null)
  const [isText, setText] = useState(false)
  useEffect(() => void (plain && mayMerge(sides).then(setText, () => {})), [plain?.mtimeMs, aside.mtimeMs])
  const settle = (how: { keep: 'both' | 'mine' | 'theirs' } | { token: string; text?: string }, said: string): void =>
    attempt(async () => {
      if ('keep' in how && how.keep !== 'both') {
        if (!(await mayLose('Delete the other version'))) return
        if (!(await isCurrent({ aside, plain }))) {
          onChanged()
          throw new Error(`“${name}” has changed since it was listed. Compare the versions again.`)
        }
      }
      const undo = await undoable(sides.map(placeOfPath), async () => {
        await call('keep' in how ? 'resolveConflict' : 'mergeConflict', { ...pathArg(placeOfPath(aside)), ...how })
      })
      setMerging(false)
      onChanged()
      notify(said, undo && (() => undo().finally(onChanged)))
    })
  // "Mine" is the side that this device wrote or saved last, or else the side with the plain name.
  const mine = plain && aside.isThisDevice && (isLaterSave || !plain.isThisDevice) ? aside : (plain ?? aside)
  const keepOnly = (side: Side): void =>
    settle({ keep: side === mine ? 'mine' : 'theirs' }, `Kept the version of “${name}” from ${authorOf(side)}.`)
  const half = (side: Side): Half => ({
    title: `${authorOf(side)}, ${exactly(side.mtimeMs)}`,
    file: { name, size: side.size, mtimeMs: side.mtimeMs, url: urlOf(placeOfPath(side)) },
  })
  return (
    <article class="conflict" aria-label={name}>
      <ConflictHeader name={name} where={folderTextOf(place)} />
      <ul class="sides">
        {sides.map((side) => (
          <li key={side.path}>
            <strong>{authorOf({ ...side, isThisDevice: false })}</strong>
            <span class="quiet">
              {exactly(side.mtimeMs)}
              {side.type === 'file' && `, ${bytes(side.size)}`}
            </span>
            <span class="actions">
              {session.mayWrite && plain && (
                <button type="button" onClick={() => keepOnly(side)}>
                  Keep this version
                </button>
              )}
              {side.type === 'file' && (
                <a class="button" href={urlOf(placeOfPath(side))} download={nameOf(placeOfPath(side))}>
                  <Icon name="download" />
                  Download
                </a>
              )}
            </span>
          </li>
        ))}
      </ul>
      {isOpen && plain && plain.type === 'file' && aside.type === 'file' && (
        <Pair key={`${plain.mtimeMs} ${aside.mtimeMs}`} left={half(plain)} right={half(aside)} />
      )}
      <p class="actions">
        {session.mayWrite && (
          <button
            type="button"
            class="primary"
            onClick={() => settle({ keep: 'both' }, `Kept both versions of “${name}”.`)}
          >
            Keep both
          </button>
        )}
        {plain?.type === 'file' && (
          <button type="button" aria-expanded={isOpen} onClick={() => open(!isOpen)}>
            {isOpen ? 'Hide comparison' : 'Compare'}
          </button>
        )}
        {session.mayWrite && isText && (
          <button type="button" onClick={() => setMerging(true)}>
            Merge
          </button>
        )}
      </p>
      {isMerging && (
        <Merge
          name={name}
          copy={aside}
          onClose={() => setMerging(false)}
          onSave={(how) => settle(how, `Merged the versions of “${name}”.`)}
        />
      )}
    </article>
  )
}
