/** The same commands for git and for two libraries, which editors and graphical clients use instead of it. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { Skipped } from './skipped.js'

/** `add` and `commit` create the file that they are given. */
export type Command = `${'add' | 'commit' | 'switch'} ${string}` | 'add-all'

const LIBGIT2 = `import pathlib, sys, pygit2
command, name = (sys.argv + [""])[1:3]
if command == "clone": pygit2.clone_repository(name, sys.argv[3]); sys.exit()
repo, who = pygit2.Repository("."), pygit2.Signature("a", "a@example.org")
if command == "switch": repo.checkout("refs/heads/" + name); sys.exit()
if command == "add-all": repo.index.add_all()
else: pathlib.Path(name).write_text(name + "\\n"); repo.index.add(name)
repo.index.write()
if command == "commit": repo.create_commit("HEAD", who, who, name, repo.index.write_tree(), [repo.head.target])`

/** Each returns a script for `git` of repositories.ts. */
export const TOOLS = {
  git(command: Command): string {
    const [verb, name] = command.split(' ')
    if (verb === 'add') return `echo ${name} >${name}; git add ${name}`
    return verb === 'commit' ? command : verb === 'switch' ? `git switch -q ${name}` : 'git add -A'
  },
  libgit2(command: Command | `clone ${string} ${string}`): string {
    if (!existsSync('/usr/lib/python3/dist-packages/pygit2'))
      throw new Skipped('this machine lacks pygit2: apt-get install python3-pygit2')
    return `/usr/bin/python3 -c '${LIBGIT2}' ${command}`
  },
  isomorphic(command: Command): string {
    return `'${process.execPath}' '${join(import.meta.dirname, 'isomorphic-git.js')}' ${command}`
  },
}
