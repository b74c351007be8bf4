/** A program that adds a record and its index entry to a whole folder, and rewrites a file that all its runs share. */
import type { Outcome, Run, Unit } from './unit.js'

const MARKER = '.dfs-whole'
const PARTS = ['records', 'index']

export class WholeFolder implements Unit {
  readonly folder: string
  readonly initial = { [`app/${MARKER}`]: '', 'app/state': 'first', 'app/records': null, 'app/index': null }

  constructor(folder: string) {
    this.folder = folder
  }

  async use(run: Run): Promise<void> {
    const { process } = run
    // As with the lock file of a database, this is how dfs knows that the program is running.
    await process.open(`${this.folder}/app/${MARKER}`, 'read')
    const tag = run.newTag()
    for (const part of PARTS) {
      await process.writeFile(`${this.folder}/app/${part}/${tag}`, 'exclusive', `${part} ${tag}`)
      await process.dawdle()
    }
    await process.writeFile(`${this.folder}/app/state`, 'replace', tag, true)
    await process.syncNames()
    await run.synced(tag)
  }

  async check({ process, files, damaged, owed }: Outcome): Promise<string[]> {
    const versions = files.filter((path) => path.endsWith(`/${MARKER}`)).map((path) => path.slice(0, -MARKER.length))
    if (versions.length > 1) process.device.world.count('saved versions of a whole folder')
    const isInSome = async (tag: string): Promise<boolean> => {
      for (const version of versions) {
        let found = 0
        for (const part of PARTS) {
          const path = `${version}${part}/${tag}`
          if (damaged.includes(path) || (await process.readFile(path))?.toString() === `${part} ${tag}`) found++
        }
        if (found === PARTS.length) return true
      }
      return false
    }
    const faults: string[] = []
    for (const tag of owed)
      if (!(await isInSome(tag))) faults.push(`no version of the folder has both files of the fsynced pair ${tag}`)
    return faults
  }
}
