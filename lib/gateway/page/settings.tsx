/** The settings of the drive and of this device. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { readSetting } from '../../util/setting-text.js'
import { queryOf } from './api.js'
import { typed } from './dialog.js'
import { bytes, sentence } from './format.js'
import { changeCache, changeSetting } from './history-loss.js'
import { limitIn, limitText } from './limits.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import { attempt, notify } from './notices.js'
import { choose } from './questions.js'
import { FORMS, labelOf } from './setting-forms.js'
import type { Session, Setting, Status } from './types.js'

/** The choice that shows a text field. No setting takes it as a value. */
const OTHER = ''

export function Settings({ status, session }: { status: Status | undefined; session: Session }): JSX.Element {
  const { value, error, reload } = useLoaded<Setting[]>(queryOf('config'), { followsDrive: true })
  const order = [...Object.keys(FORMS), ...(value ?? []).map(({ name }) => name)]
  const all = (value ?? [])
    .filter(({ path }) => path === undefined)
    .sort((a, b) => order.indexOf(a.name) - order.indexOf(b.name))
  const rare = all.filter(({ name }) => !FORMS[name]?.isCommon)
  const changed = rare.filter((setting) => valueOf(setting) !== setting.default).length
  const list = (settings: Setting[]): JSX.Element => (
    <ul class="cards settings">
      {settings.map((setting) => (
        <Row setting={setting} mayWrite={session.mayWrite} onChanged={reload} key={setting.name} />
      ))}
    </ul>
  )
  return (
    <main class="sheet" tabIndex={0}>
      <h1>Settings</h1>
      {!value && <Pending error={error} />}
      {value && (
        <>
          <h2>All devices</h2>
          {list(all.filter((setting) => !rare.includes(setting)))}
          <details class="folded">
            <summary>
              Advanced settings
              {changed > 0 && <span class="badge">{changed} changed</span>}
            </summary>
            {list(rare)}
          </details>
          {status && session.mayWrite && <Space status={status} />}
        </>
      )}
    </main>
  )
}

function valueOf(setting: Setting): string {
  return setting.value ?? setting.default
}

/** One click in a list must not leave the files without a spare copy. */
async function mayChange({ name }: Setting, value: string | null): Promise<boolean> {
  if (name !== 'replication' || Number(value) !== 1) return true
  const text = 'Your devices will drop their spare copies. If one of them is lost, so are the files that only it has.'
  return (await choose('Keep only one copy?', text, ['Keep one copy'])) !== undefined
}

interface RowProps {
  setting: Setting
  mayWrite: boolean
  onChanged(): void
}

function Row({ setting, mayWrite, onChanged }: RowProps): JSX.Element {
  const { name } = setting
  const [form, value] = [FORMS[name], valueOf(setting)]
  const title = form?.title ?? sentence(name)
  /** A choice waits for Save, because each arrow key in a list chooses. */
  const [chosen, setChosen] = useState<string>()
  const isTyping = chosen === OTHER
  /** The controls always show what applies, so a refused or canceled change needs a new rendering. */
  const [, redraw] = useState(0)
  const change = (given: string | null): void =>
    attempt(async () => {
      const read = given === null ? { value: null } : readSetting(name, given)
      if ('problem' in read) throw new Error(`“${given}” ${read.problem}.`)
      const to = read.value
      try {
        if (!isTyping) setChosen(undefined)
        if (!(await mayChange(setting, to)) || !(await changeSetting(setting, to))) return
      } finally {
        redraw((n) => n + 1)
      }
      setChosen(undefined)
      onChanged()
      notify(`${title}: ${labelOf(form, to ?? setting.default)}.`, () =>
        changeSetting(setting, setting.value).finally(onChanged),
      )
    })
  const control = { id: `setting-${name}`, 'aria-describedby': `about-${name}`, disabled: !mayWrite }
  return (
    <li class={form && 'on' in form ? undefined : 'wrapping'}>
      <div>
        <label for={control.id}>
          <strong>{title}</strong>
        </label>
        <span class="quiet" id={`about-${name}`}>
          {form?.help ?? sentence(setting.about)} <code>{name}</code>
        </span>
        {mayWrite && value !== setting.default && (
          <button type="button" class="plain link reset" onClick={() => change(null)}>
            Reset to “{labelOf(form, setting.default)}”
          </button>
        )}
      </div>
      {form && 'on' in form && (
        <input
          {...control}
          type="checkbox"
          role="switch"
          checked={value === form.on}
          onChange={() => change(value === form.on ? form.off : form.on)}
        />
      )}
      {form && 'choices' in form && (
        <select
          {...control}
          value={chosen ?? value}
          onChange={({ currentTarget }) => setChosen(currentTarget.value === value ? undefined : currentTarget.value)}
        >
          {[...new Set([...form.choices.map(([one]) => one), value])].map((one) => (
            <option value={one} key={one}>
              {labelOf(form, one)}
            </option>
          ))}
          {form.other && <option value={OTHER}>Other…</option>}
        </select>
      )}
      {chosen !== undefined && !isTyping && (
        <button type="button" class="primary" onClick={() => change(chosen)}>
          Save
        </button>
      )}
      {(isTyping || !form) && (
        <form onSubmit={(event) => change(typed(event, 'value').trim())}>
          {form && 'choices' in form ? (
            <input name="value" aria-label={form.other} placeholder={form.other} required />
          ) : (
            <input {...control} name="value" defaultValue={value} key={value} required />
          )}
          <button disabled={!mayWrite}>Save</button>
        </form>
      )}
    </li>
  )
}

/** How much of the drive's content this device keeps. */
function Space({ status }: { status: Status }): JSX.Element {
  const { limitBytes } = status.cache
  const save = (event: SubmitEvent): void => {
    const text = typed(event, 'limit')
    attempt(async () => {
      const limit = limitIn(text)
      if (!(await changeCache(limit))) return
      notify(
        limit === null
          ? 'This device now keeps all files.'
          : `This device now keeps at most ${bytes(limit)}. Other files are downloaded when you open them.`,
        () => changeCache(limitBytes),
      )
    })
  }
  return (
    <>
      <h2>This device</h2>
      <ul class="cards settings">
        <li>
          <form onSubmit={save}>
            <label>
              <strong>Cache size</strong>
              <span class="quiet">
                Leave this empty to keep all files. With a limit, you still see every file, and files that are not on
                this device are downloaded when you open them.
              </span>
              <input
                name="limit"
                placeholder="no limit, or a size such as 20G"
                defaultValue={limitText(limitBytes)}
                key={limitBytes}
              />
            </label>
            <button>Save</button>
          </form>
        </li>
      </ul>
    </>
  )
}
