/**
 * node cooperating.js WHAT DIR ARGUMENT: programs that rely on strong order, one on each mount. Each prints its
 * results.
 *
 *   count DIR BYTES   increments a counter under a lock; its file is padded to BYTES
 *   replace DIR       the same by rename, with the lock in another folder
 *   consume DIR       claims the jobs in new/ by moving them to cur/
 */
import * as fs from 'node:fs'

const STEPS = 40

const [what, dir, argument] = process.argv.slice(2)

function unless(code: string, action: () => void): boolean {
  try {
    action()
    return true
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code !== code) throw e
    return false
  }
}

function locked(lock: string, step: (next: string) => void): void {
  const pause = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
  for (let i = 0; i < STEPS; i++) {
    while (!unless('EEXIST', () => fs.mkdirSync(lock))) pause(0.2)
    const next = String(Number(fs.readFileSync(`${dir}/counter`, 'utf8')) + 1)
    console.log(next)
    step(next)
    fs.rmdirSync(lock)
    pause(2)
  }
}

if (what === 'count') locked(`${dir}/lock`, (next) => fs.writeFileSync(`${dir}/counter`, next.padEnd(Number(argument))))
if (what === 'replace') {
  locked(`${dir}/locks/lock`, (next) => {
    fs.writeFileSync(`${dir}/counter.new`, next)
    fs.renameSync(`${dir}/counter.new`, `${dir}/counter`)
  })
}
if (what === 'consume') {
  const jobs = fs.readdirSync(`${dir}/new`).sort()
  // Load all names into the kernel's cache, as `ls -l` would.
  for (const folder of ['new', 'cur'])
    for (const job of jobs) fs.statSync(`${dir}/${folder}/${job}`, { throwIfNoEntry: false })
  console.log('ready')
  fs.readSync(0, Buffer.alloc(1))
  for (const job of jobs)
    if (unless('ENOENT', () => fs.renameSync(`${dir}/new/${job}`, `${dir}/cur/${job}`))) console.log(job)
}
