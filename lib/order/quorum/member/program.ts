/** Finds the etcd program, which a device needs in order to vote. dfs does not bundle it. */
import { isAbsolute } from 'node:path'
import { fail } from '../../../errors.js'
import { findProgram, isProgram, outputOf } from '../../../util/start-program.js'

/** etcd 3.4 introduced learners. */
const OLDEST = [3, 4]
const ANSWER_MS = 10_000
const HOW = 'install etcd 3.4 or later (the etcd-server package on Debian and Ubuntu), or set DFS_ETCD to its path'

export interface EtcdProgram {
  path: string
  version: string
}

/** Uses DFS_ETCD, or searches PATH. Throws USAGE if etcd is missing or too old. */
export async function findEtcd({ DFS_ETCD, PATH = '' }: NodeJS.ProcessEnv = process.env): Promise<EtcdProgram> {
  const path = DFS_ETCD || findProgram('etcd', { PATH })
  if (path === undefined) throw fail('USAGE', `voting requires etcd, which was not found on this device; ${HOW}`)
  if (!isAbsolute(path) || !isProgram(path))
    throw fail('USAGE', `DFS_ETCD is not the absolute path of a program: ${path}; ${HOW}`)
  const said = await outputOf(path, ['--version'], { timeout: ANSWER_MS }).catch((e: Error) => {
    throw fail('USAGE', `cannot run ${path}: ${e.message.trim()}; ${HOW}`, e)
  })
  const version = /etcd Version: ([\d.]+)/.exec(said)?.[1]
  if (version === undefined) throw fail('USAGE', `${path} is not etcd; ${HOW}`)
  const [major, minor] = version.split('.').map(Number)
  if (major < OLDEST[0] || (major === OLDEST[0] && minor < OLDEST[1]))
    throw fail('USAGE', `${path} is etcd ${version}, which is too old; ${HOW}`)
  return { path, version }
}
