/** The mutations of `npm run soak -- mutations` keep up with the rules that they break. */
import test from 'brittle'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { REPOSITORY } from '../helpers/run.js'
import { MUTATIONS } from '../soak/mutation-list.js'

test('each mutation changes exactly one place', (t) => {
  for (const [name, { file, from }] of Object.entries(MUTATIONS)) {
    const source = readFileSync(join(REPOSITORY, `lib/tree/${file}.ts`), 'utf8')
    t.is(source.split(from).length - 1, 1, name)
  }
})
