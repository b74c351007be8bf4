// Commits the changes in a folder of the drive to git, and prints the latest commits.
// It needs neither a mount nor the git program.
//   npm install isomorphic-git
//   node git.mjs /notes 'commit message'
import { connect } from 'dfs'
import git from 'isomorphic-git'

const [dir, message] = process.argv.slice(2)
if (!dir || !message) throw new Error('usage: node git.mjs /FOLDER/OF/THE/DRIVE MESSAGE')

const drive = await connect()
const { fs } = drive
await fs.mkdir(dir, { recursive: true })
await git.init({ fs, dir, defaultBranch: 'main' })
for (const [filepath, , here, staged] of await git.statusMatrix({ fs, dir })) {
  if (here === 0) await git.remove({ fs, dir, filepath })
  else if (here !== staged) await git.add({ fs, dir, filepath })
}
await git.commit({ fs, dir, message, author: { name: 'dfs', email: 'dfs@localhost' } })
for (const { oid, commit } of await git.log({ fs, dir, depth: 10 })) console.log(oid.slice(0, 7), commit.message.trim())
await drive.sync()
await drive.close()
