import test from 'brittle'
import { LineSearch } from '../../lib/util/line-search.js'

test('only whole lines in their order are found, wherever the stream is split', (t) => {
  const cases = {
    'a\nbb\na\n': 7,
    'x\na\ny\nbb\nz\na\nmore': 7,
    'bb\na\n': 2,
    'xa\naa\n': 0,
    'a\nb\nbbb\nbb': 2,
    '': 0,
  }
  for (const [text, bytes] of Object.entries(cases)) {
    const results = Array.from({ length: text.length + 1 }, (_, at) => {
      const search = new LineSearch(Buffer.from('a\nbb\na\n'))
      search.take(Buffer.from(text.slice(0, at)))
      return `${search.take(Buffer.from(text.slice(at)))} ${search.foundBytes}`
    })
    t.alike([...new Set(results)], [`${bytes === 7} ${bytes}`], JSON.stringify(text))
  }
})
