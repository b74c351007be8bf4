/**
 * A program that commits, switches branches and packs refs with the calls of git and `core.fsync=all`. dfs reads no
 * objects, so these are plain text. A commit has one parent and one blob.
 */
import { createHash } from 'node:crypto'
import { unless, type Process } from './process.js'
import type { Outcome, Run, Unit } from './unit.js'

const BRANCHES = ['refs/heads/main', 'refs/heads/side']
const FIRST = 'first'

/** The ids fall into four folders, so that devices meet there. */
function idOf(text: string): string {
  const hash = createHash('sha1').update(text).digest()
  hash[0] &= 3
  return hash.toString('hex')
}

const blobOf = (tag: string): string => `blob of ${tag}\n`
const commitOf = (tag: string, parent: string): string => `commit ${tag} ${idOf(blobOf(tag))} ${parent}\n`
const objectPath = (id: string): string => `objects/${id.slice(0, 2)}/${id.slice(2)}`

/** An index of version 2 with one file (gitformat-index(5)). */
function indexOf(tag: string): Buffer {
  const index = Buffer.alloc(76)
  index.write('DIRC\0\0\0\x02\0\0\0\x01')
  index.writeUInt32BE(0o100644, 36)
  index.write(idOf(blobOf(tag)), 52, 'hex')
  index.write('\0\x01f', 72)
  return Buffer.concat([index, createHash('sha1').update(index).digest()])
}

export class Repository implements Unit {
  readonly folder: string
  readonly initial: Unit['initial']
  /** Every commit that a program has begun to write, by id. */
  readonly #commits = new Map<string, { tag: string; parent: string }>()
  readonly #running = new Set<Process>()

  constructor(folder: string) {
    this.folder = folder
    const first = commitOf(FIRST, '')
    this.#commits.set(idOf(first), { tag: FIRST, parent: '' })
    const files = {
      HEAD: `ref: ${BRANCHES[0]}\n`,
      index: indexOf(FIRST),
      'logs/refs/heads': null,
      ...Object.fromEntries(BRANCHES.map((ref) => [ref, `${idOf(first)}\n`])),
      ...Object.fromEntries([first, blobOf(FIRST)].map((text) => [objectPath(idOf(text)), text])),
    }
    this.initial = Object.fromEntries(Object.entries(files).map(([path, data]) => [`.git/${path}`, data]))
  }

  async use(run: Run): Promise<void> {
    const { process } = run
    const kind = process.device.world.random()
    const git = new Git(process, this.#at(''))
    this.#running.add(process)
    try {
      if (kind < 0.75) await this.#commit(run, git)
      else if (kind < 0.88) await git.checkOut(process.device.world.pick(BRANCHES))
      else await git.packRefs()
    } finally {
      await git.unlockAll()
      // As git advises, the user removes a lock file if no git is running.
      const isAlone = [...this.#running].every((other) => other === process || !other.isMounted)
      if (git.blockedBy && isAlone) await process.unlink(git.blockedBy).finally(() => this.#running.delete(process))
      this.#running.delete(process)
    }
  }

  async check({ process, files: all, damaged, owed }: Outcome): Promise<string[]> {
    const git = new Git(process, this.#at(''))
    const recovered = all.filter((path) => !path.startsWith(this.folder))
    const files = all.filter((path) => !recovered.includes(path))
    const isDamaged = (path: string): boolean => damaged.includes(this.#at(path))
    // A damaged ref may have led to any commit, and a damaged reflog keeps dfs from giving a commit its branch.
    if (damaged.some((path) => path.startsWith(this.folder) && !/\/(objects\/|index)|\.lock$/.test(path))) return []
    const tips = await git.refs(files)
    const reached = new Set<string>()
    for (const [ref, tip] of tips) {
      if (ref.includes('-conflict-')) process.device.world.count('conflict branch')
      for (let id = tip; this.#commits.has(id); id = this.#commits.get(id)!.parent) reached.add(id)
    }
    // After work on top of a removed device's late commits, a resync copies the whole repository.
    for (const head of recovered.filter((path) => path.endsWith('/.git/HEAD'))) {
      const dir = head.slice(0, -'HEAD'.length)
      for (const tip of (await new Git(process, dir).refs(recovered.filter((path) => path.startsWith(dir)))).values())
        for (let id = tip; this.#commits.has(id); id = this.#commits.get(id)!.parent) reached.add(id)
    }
    // With `locks local`, another device's lock file can take the name of ours, and git then renames that one instead.
    for (const path of files.filter((one) => / \(conflict, [^/]*\.lock$/.test(one) && !damaged.includes(one))) {
      const id = (await git.read(path.slice(this.#at('').length)))?.trim() ?? ''
      if (this.#commits.has(id) && !reached.has(id)) process.device.world.count('commit left in a displaced lock file')
      for (let at = id; this.#commits.has(at); at = this.#commits.get(at)!.parent) reached.add(at)
    }
    const faults = [...tips].flatMap(([ref, tip]) => (this.#commits.has(tip) ? [] : `${ref} holds "${tip}"`))
    for (const [id, { tag, parent }] of this.#commits) {
      if (tag !== FIRST && !owed.includes(tag)) continue
      if (!reached.has(id)) faults.push(`no ref leads to the fsynced commit ${tag} (${id.slice(0, 7)})`)
      for (const text of [commitOf(tag, parent), blobOf(tag)]) {
        const path = objectPath(idOf(text))
        if (!isDamaged(path) && (await git.read(path)) !== text) faults.push(`the commit ${tag} lacks ${path}`)
      }
    }
    return faults
  }

  async #commit(run: Run, git: Git): Promise<void> {
    await git.lock('index')
    const ref = await git.branch()
    const parent = await git.tipOf(ref)
    // Another device has moved the branch away, and the user would have to check out a conflict branch.
    if (!parent) return
    const tag = run.newTag()
    const commit = commitOf(tag, parent)
    this.#commits.set(idOf(commit), { tag, parent })
    await git.writeObject(blobOf(tag))
    await git.fill('index', indexOf(tag))
    await run.process.dawdle()
    await git.writeObject(commit)
    await git.lock('HEAD')
    await git.lock(ref)
    if ((await git.tipOf(ref)) !== parent) return
    await git.fill(ref, `${idOf(commit)}\n`)
    for (const name of [ref, 'HEAD']) await git.log(name, parent, idOf(commit))
    await run.process.dawdle()
    await git.replace(ref)
    await git.unlock('HEAD')
    await git.replace('index')
    await run.process.syncNames()
    await run.synced(tag)
  }

  #at(path: string): string {
    return `${this.folder}/.git/${path}`
  }
}

/** The steps of git's commands. Paths are relative to the git directory. */
class Git {
  /** The lock file of another git that has made this one fail. */
  blockedBy: string | undefined
  readonly #process: Process
  readonly #dir: string
  readonly #locks = new Map<string, Awaited<ReturnType<Process['open']>>>()

  constructor(process: Process, dir: string) {
    this.#process = process
    this.#dir = dir
  }

  async read(path: string): Promise<string | undefined> {
    return (await this.#process.readFile(this.#dir + path))?.toString()
  }

  async branch(): Promise<string> {
    return (await this.read('HEAD'))?.slice('ref: '.length, -1) ?? BRANCHES[0]
  }

  async tipOf(ref: string): Promise<string | undefined> {
    return (await this.read(ref))?.trim() ?? (await this.#packed()).get(ref)
  }

  /** The tips of all refs. Git ignores lock files, and names with a space such as those of conflict copies. */
  async refs(files: readonly string[]): Promise<Map<string, string>> {
    const tips = await this.#packed()
    for (const ref of files.map((path) => path.slice(this.#dir.length))) {
      const tip = ref.startsWith('refs/') && !/ |\.lock$/.test(ref) ? await this.read(ref) : undefined
      if (tip !== undefined) tips.set(ref, tip.trim())
    }
    return tips
  }

  async checkOut(ref: string): Promise<void> {
    await this.lock('index')
    const [from, to] = [await this.tipOf(await this.branch()), await this.tipOf(ref)]
    const commit = to && (await this.read(objectPath(to)))
    if (!from || !commit) return
    await this.fill('index', indexOf(commit.split(' ')[1]))
    await this.replace('index')
    await this.lock('HEAD')
    await this.fill('HEAD', `ref: ${ref}\n`)
    await this.log('HEAD', from, to)
    await this.replace('HEAD')
  }

  async packRefs(): Promise<void> {
    const process = this.#process
    await this.lock('packed-refs')
    const tips = await this.refs(await process.filesBelow(`${this.#dir}refs`))
    const lines = [...tips.keys()].sort().map((ref) => `${tips.get(ref)} ${ref}\n`)
    await process.writeFile(`${this.#dir}packed-refs.new`, 'replace', lines.join(''), true)
    await process.rename(`${this.#dir}packed-refs.new`, `${this.#dir}packed-refs`)
    await this.unlock('packed-refs')
    await process.dawdle()
    for (const [ref, tip] of tips) {
      if (!(await process.exists(this.#dir + ref))) continue
      await this.lock(ref)
      if ((await this.read(ref))?.trim() === tip) await process.unlink(this.#dir + ref)
      await this.unlock(ref)
    }
    process.device.world.count('packed refs')
  }

  async writeObject(text: string): Promise<void> {
    const path = this.#dir + objectPath(idOf(text))
    const folder = path.slice(0, path.lastIndexOf('/'))
    const temporary = `${folder}/tmp_obj_${path.slice(-6)}`
    if (!(await this.#process.exists(folder))) await unless('EEXIST', this.#process.mkdir(folder), undefined)
    await this.#process.writeFile(temporary, 'exclusive', text, true)
    await this.#process.link(temporary, path)
    await this.#process.unlink(temporary)
  }

  async log(ref: string, from: string, to: string): Promise<void> {
    const { clock, name } = this.#process.device
    const line = `${from} ${to} ${name} <${name}@example.com> ${clock.now().sec} +0000\n`
    await this.#process.writeFile(`${this.#dir}logs/${ref}`, 'append', line)
  }

  async lock(path: string): Promise<void> {
    const lockPath = `${this.#dir}${path}.lock`
    try {
      this.#locks.set(path, await this.#process.open(lockPath, 'exclusive'))
    } catch (error) {
      if ((error as Error).message === 'EEXIST') this.blockedBy = lockPath
      throw error
    }
  }

  /** Writes the new content of a locked file into its lock file. */
  async fill(path: string, data: Buffer | string): Promise<void> {
    await this.#process.write(this.#locks.get(path)!, 0, data)
    await this.#process.fsync(this.#locks.get(path)!)
  }

  async replace(path: string): Promise<void> {
    await this.#close(path)
    await this.#process.rename(`${this.#dir}${path}.lock`, this.#dir + path)
  }

  async unlock(path: string): Promise<void> {
    await this.#close(path)
    await unless('ENOENT', this.#process.unlink(`${this.#dir}${path}.lock`), undefined)
  }

  async unlockAll(): Promise<void> {
    for (const path of this.#locks.keys()) await this.unlock(path)
  }

  async #close(path: string): Promise<void> {
    await this.#process.close(this.#locks.get(path)!)
    this.#locks.delete(path)
  }

  async #packed(): Promise<Map<string, string>> {
    const lines = ((await this.read('packed-refs')) ?? '').split('\n').slice(0, -1)
    return new Map(lines.map((line) => [line.slice(41), line.slice(0, 40)]))
  }
}
