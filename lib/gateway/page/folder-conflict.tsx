/** The cards for a folder that is in conflict as a whole, and for a conflict branch of a git repository. */
import type { JSX } from 'preact'
import { call } from './api.js'
import { authorOf } from './device-names.js'
import { exactly } from './format.js'
import { Icon } from './icons.js'
import { attempt, notify } from './notices.js'
import { folderTextOf, nameOf, pathArg, placeOfPath } from './places.js'
import { choose } from './questions.js'
import type { Conflict, Session, Side } from './types.js'

export interface ChoiceProps {
  conflict: Conflict
  session: Session
  onChanged(): void
}

export function ConflictHeader({ name, where }: { name: string; where: string }): JSX.Element {
  return (
    <header>
      <Icon name="fork" />
      <div>
        <h2>{name}</h2>
        <span class="quiet">in {where}</span>
      </div>
    </header>
  )
}

export function FolderChoice({ conflict: { aside, plain, folder }, session, onChanged }: ChoiceProps): JSX.Element {
  const { kind, isMixed, versions, missing } = folder!
  const place = placeOfPath(plain ?? aside)
  const name = nameOf(place)
  const settle = async (side: Side, keep: 'both' | 'mine' | 'theirs' | 'current', said: string): Promise<void> => {
    await call('resolveConflict', { ...pathArg(placeOfPath(side)), keep })
    onChanged()
    notify(said)
  }
  const keepOnly = async (side: Side): Promise<void> => {
    const text =
      'First close the programs that use it, on all devices. Later work stays beside it, and the rest may go to the trash.'
    if (await choose(`Keep this version of “${name}”?`, text, ['Keep']))
      await settle(side, side.isThisDevice ? 'mine' : 'theirs', `Kept one version of “${name}”.`)
  }
  const keepCurrent = async (): Promise<void> => {
    const text =
      'It mixes the changes of several devices, so check that its program works. The saved versions go to the trash, or stay beside it.'
    if (await choose(`Keep “${name}” as it is now?`, text, ['Keep']))
      await settle(aside, 'current', `Kept “${name}” as it is.`)
  }
  const titleOf = (side: Side): string =>
    side.device === null
      ? 'The version in use'
      : `${authorOf({ ...side, isThisDevice: false })}${side.path === plain?.path ? ' (in use)' : ''}`
  return (
    <article class="conflict" aria-label={name}>
      <ConflictHeader name={name} where={folderTextOf(place)} />
      <p>
        This {kind} was changed on several devices at once.
        {isMixed && ' Do not use it until you have chosen a version.'}
      </p>
      <ul class="sides">
        {versions.map((side) => (
          <li key={side.path}>
            <strong>{titleOf(side)}</strong>
            <span class="quiet">
              {side.isComplete ? exactly(side.mtimeMs) : 'Some of its contents have not arrived.'}
            </span>
            {session.mayWrite && (
              <button type="button" onClick={() => attempt(() => keepOnly(side))}>
                Keep this version
              </button>
            )}
          </li>
        ))}
        {missing.map((device) => (
          <li key={device}>
            <strong>{device}</strong>
            <span class="quiet">This version has not arrived.</span>
          </li>
        ))}
      </ul>
      {session.mayWrite && (
        <p class="actions">
          <button
            type="button"
            class="primary"
            onClick={() => attempt(() => settle(aside, 'both', `Kept all versions of “${name}”.`))}
          >
            {versions.length + missing.length > 2 ? 'Keep all' : 'Keep both'}
          </button>
          {isMixed && (
            <button type="button" onClick={() => attempt(keepCurrent)}>
              Keep it as it is now
            </button>
          )}
        </p>
      )}
    </article>
  )
}

export function ConflictBranch({ conflict: { aside, plain, branch } }: ChoiceProps): JSX.Element {
  const { name } = branch!
  return (
    <article class="conflict" aria-label={name}>
      <ConflictHeader name={name} where={(plain ?? aside).path} />
      <p>This git branch has commits that were made on two devices at once. Merge it with git, and then delete it.</p>
    </article>
  )
}
