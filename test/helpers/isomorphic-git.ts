/** Runs one command of git-libraries.ts in the current folder, with a library that writes git's files in place. */
import fs from 'node:fs'
import git from 'isomorphic-git'

const [command, name] = process.argv.slice(2)
const repository = { fs, dir: process.cwd() }

if (command === 'add' || command === 'commit') {
  fs.writeFileSync(name, `${name}\n`)
  await git.add({ ...repository, filepath: name })
}
if (command === 'commit')
  await git.commit({ ...repository, message: name, author: { name: 'a', email: 'a@example.org' } })
if (command === 'switch') await git.checkout({ ...repository, ref: name })
if (command === 'add-all') await git.add({ ...repository, filepath: '.' })
