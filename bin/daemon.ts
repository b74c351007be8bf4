/** The daemon's entry point, started by `lib/service/launch.ts`. */
import { program } from './program.js'

await import(program('daemon-process'))
