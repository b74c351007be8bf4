/** Decides which names a search finds. */
import { hasWildcards, patternOf } from '../client/wildcards.js'

type Test = (name: string) => boolean

/** A name must match the whole text as a pattern, or each word as a pattern or a part. Case and accents do not count. */
export function searchFor(typed: string): Test {
  const text = plain(typed).trim()
  const isWhole = patternTest(text)
  const words = text.split(/\s+/).map((word) => ({ word, isLike: patternTest(word) }))
  return (given) => {
    const name = plain(given)
    return words.every(({ word, isLike }) => name.includes(word) || isLike(name)) || isWhole(name)
  }
}

/** Brackets may be wildcards, or part of the name. */
function patternTest(pattern: string): Test {
  const tests = hasWildcards(pattern) ? [true, false].map((withBrackets) => starTest(pattern, withBrackets)) : []
  return (name) => tests.some((test) => test(name))
}

/** Finds the parts between the stars one after the other, because one regular expression could take very long. */
function starTest(pattern: string, withBrackets: boolean): Test {
  const parts = pattern.split('*').map((part, i, all) => {
    const source = patternOf(part, withBrackets).source.slice(1, -1)
    return new RegExp(`${i === 0 ? '^' : ''}${source}${i === all.length - 1 ? '$' : ''}`, 'gsu')
  })
  return (name) => {
    let at = 0
    return parts.every((part) => {
      part.lastIndex = at
      const isFound = part.test(name)
      at = part.lastIndex
      return isFound
    })
  }
}

function plain(text: string): string {
  return text.normalize('NFKD').replace(/\p{M}/gu, '').toLowerCase()
}
