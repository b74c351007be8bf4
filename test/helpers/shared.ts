/** Daemons that the tests of one file share, because starting them costs more than most tests do. */
import test, { type Assert } from 'brittle'

type Owner = Pick<Assert, 'teardown'>

const teardowns: { action: () => unknown; order: number }[] = []
const owner: Owner = { teardown: (action, { order = 0 } = {}) => void teardowns.push({ action, order }) }

/** Returns a function that calls `start` only once, and gives each test the result. The file must call `stopShared`. */
export function shared<T>(start: (t: Owner) => Promise<T>): (t: Owner) => Promise<T> {
  let started: Promise<T> | undefined
  return (t) => {
    // A test that throws ends the process, and brittle then runs only its forced teardowns.
    let hasThrown = true
    t.teardown(() => (hasThrown = false))
    t.teardown(() => hasThrown && stop(), { order: 1, force: true })
    return (started ??= start(owner))
  }
}

/** Declares the last test of a file, which runs the teardowns of its shared devices and so compares their trees. */
export function stopShared(): void {
  void test('the shared devices stop, and agree', stop)
}

/** Runs all teardowns, and throws the first error. */
async function stop(): Promise<void> {
  const errors: unknown[] = []
  for (const { action } of teardowns.splice(0).sort((a, b) => a.order - b.order || 0)) {
    try {
      await action()
    } catch (error) {
      errors.push(error)
    }
  }
  if (errors.length > 0) throw errors[0]
}
