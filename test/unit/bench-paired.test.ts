/** The statistics with which `npm run bench -- release` marks a difference. */
import test from 'brittle'
import { compare, type Series } from '../bench/paired.js'

/** The machine's speed varies far more between the pairs than within them. */
const REFERENCE = [100, 300, 150, 500, 200]
const withRatios = (...ratios: number[]): Series => [REFERENCE, REFERENCE.map((value, i) => value * ratios[i])]

test('a steady difference is marked in both directions', (t) => {
  const [reference, subject] = withRatios(1.18, 1.2, 1.22, 1.19, 1.21)
  const { ratio, low, high, verdict } = compare([[reference, subject]])
  t.alike([...[ratio, low, high].map((value) => value.toFixed(2)), verdict], ['1.20', '1.17', '1.23', 'more'])
  t.is(compare([[subject, reference]]).verdict, 'less')
})

test('noise and tiny differences are not marked', (t) => {
  t.is(compare([withRatios(0.9, 1.5, 1.1, 1.3, 1)]).verdict, 'same')
  t.is(compare([withRatios(1.02, 1.02, 1.02, 1.02, 1.02)]).verdict, 'same')
})

test('a series that happens to be steady is judged by the noise of similar ones', (t) => {
  const steady = withRatios(1.1, 1.1, 1.1, 1.1, 1.1)
  t.is(compare([steady], [steady, withRatios(0.8, 1.2, 1, 1.3, 0.8)]).verdict, 'same')
})
