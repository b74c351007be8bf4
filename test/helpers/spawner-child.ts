/** The process of spawner.ts. It loads as little as possible, so that it forks quickly. */
import { run } from './run.js'
import type { SpawnAnswer, SpawnRequest } from './spawner.js'

process.on('message', ({ id, program, args, env }: SpawnRequest) => {
  const answer = (message: SpawnAnswer): void => void process.send!(message)
  run(program, args, { env }).then(
    (ran) => answer({ id, ran }),
    (error: unknown) => answer({ id, error: String(error) }),
  )
})
process.on('disconnect', () => process.exit(0))
