/** An SQLite database that sqlite3 reads and writes, in sessions and transactions that can last over several steps. */
import type { Member } from '../../helpers/member.js'
import { must, run } from '../../helpers/run.js'
import type { App, Outcome, Step, Verdict } from './app.js'
import { Session } from './session.js'

/**
 * With a rollback journal, only EXTRA makes a commit durable (sqlite.org/pragma.html#pragma_synchronous). The small
 * cache makes a large transaction write to the files before it commits.
 */
const SETTINGS = '.timeout 700\npragma synchronous = extra; pragma cache_size = 10;'

interface Transaction {
  tag: string
  rows: number
}
interface Connection {
  session: Session
  open?: Transaction | undefined
}

export class Database implements App {
  readonly name: string
  readonly #mode: string
  readonly #folder: string
  readonly #committed: Transaction[] = []
  readonly #connections = new Map<Member, Connection>()

  constructor(mode: 'delete' | 'wal') {
    this.name = `sqlite-${mode}`
    this.#mode = mode
    this.#folder = this.name
  }

  get #path(): string {
    return `${this.#folder}/app.db`
  }

  async prepare(member: Member): Promise<void> {
    const first = { tag: 'start#0:', rows: 500 }
    await must('mkdir', [member.at(this.#folder)])
    await must('sqlite3', [
      member.at(this.#path),
      `pragma journal_mode = ${this.#mode};
      create table t(id integer primary key, tag, pad); create index by_pad on t(pad); ${insertOf(first)}`,
    ])
    this.#committed.push(first)
  }

  async use(step: Step): Promise<void> {
    const { member, dice, tag } = step
    const action = dice.pick(['select', 'small', 'small', 'large', 'begin'] as const)
    const staysOpen = dice.chance(0.35)
    const transaction = { tag, rows: action === 'small' ? dice.between(1, 5) : dice.between(100, 400) }
    const update = action === 'small' ? '' : `update t set pad = randomblob(100) where id % 7 = ${dice.between(0, 6)};`
    try {
      const connection = this.#connections.get(member) ?? (await this.#connect(step))
      if (connection.open) {
        step.note(`${this.name} commits ${connection.open.tag}`)
      } else if (action === 'select') {
        step.note(`${this.name} counts ${await connection.session.send('select count(*) from t not indexed;')} rows`)
      } else {
        step.note(`${this.name} inserts ${transaction.rows} rows${action === 'begin' ? ' and commits later' : ''}`)
        await connection.session.send(`begin immediate; ${insertOf(transaction)} ${update}`)
        connection.open = transaction
        if (action === 'begin') return
      }
      await this.#commit(connection)
    } catch (error) {
      await this.quit(member)
      throw error
    }
    if (staysOpen) return
    await this.quit(member)
    step.note(`${this.name} is closed`)
  }

  /** SQLite rolls back a transaction that is still open. */
  async quit(member: Member): Promise<void> {
    await this.#connections.get(member)?.session.close()
    this.#connections.delete(member)
  }

  async check({ dir, files, copies }: Outcome): Promise<Verdict> {
    const faults: string[] = []
    const contents: { path: string; counts: string[] }[] = []
    for (const path of files.filter((one) => one.startsWith(`${this.#folder}/`) && one.endsWith('.db'))) {
      const query = (sql: string): ReturnType<typeof run> => run('sqlite3', [`${dir}/${path}`, sql])
      const { stdout, stderr } = await query('pragma integrity_check(3)')
      if (stdout !== 'ok\n') faults.push(`${path} fails integrity_check: ${stdout}${stderr}`.trim())
      contents.push({ path, counts: (await query('select tag, count(*) from t group by tag')).stdout.split('\n') })
    }
    for (const { tag, rows } of this.#committed) {
      const holders = contents.filter(({ counts }) => counts.includes(`${tag}|${rows}`)).map(({ path }) => path)
      if (holders.some((path) => path === this.#path || copies.has(path))) continue
      faults.push(
        holders.length > 0
          ? `${tag} its commit is only in ${holders.join(', ')}, which dfs conflicts omits`
          : `${tag} its commit of ${rows} rows is not whole in any database in ${this.#folder}`,
      )
    }
    return { checked: this.#committed.length, faults }
  }

  async #connect(step: Step): Promise<Connection> {
    step.note(`${this.name} is opened`)
    const session = new Session('exec sqlite3 -bail "file:$1?mode=rw"', [step.member.at(this.#path)], '.print')
    this.#connections.set(step.member, { session })
    await session.send(SETTINGS)
    return this.#connections.get(step.member)!
  }

  async #commit(connection: Connection): Promise<void> {
    if (!connection.open) return
    await connection.session.send('commit;')
    this.#committed.push(connection.open)
    connection.open = undefined
  }
}

function insertOf({ tag, rows }: Transaction): string {
  return `with recursive n(i) as (select 1 union all select i + 1 from n where i < ${rows})
    insert into t(tag, pad) select '${tag}', randomblob(100) from n;`
}
