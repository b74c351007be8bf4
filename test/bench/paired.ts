/** Compares measurements that were taken in pairs, by a t-test on the logarithms of their ratios. */

/** Student's t for a two-sided confidence of 99%, from one degree of freedom on. Larger samples use the last. */
const T_99 = [63.66, 9.92, 5.84, 4.6, 4.03, 3.71, 3.5, 3.36, 3.25, 3.17, 3.11, 3.05, 3.01, 2.98, 2.95, 2.92, 2.9, 2.88]

/** Two processes that run the same code can differ slightly for all their life, which more pairs would not reveal. */
const LEAST_RATIO = 1.04

/** The values of the reference and those of the subject. All series have the same length, which is at least two. */
export type Series = [reference: number[], subject: number[]]

export interface Comparison {
  /** The geometric mean of the ratios within the pairs. */
  ratio: number
  /** Its confidence interval. */
  low: number
  high: number
  verdict: 'more' | 'less' | 'same'
}

export const mean = (values: readonly number[]): number => values.reduce((sum, value) => sum + value) / values.length
export const geometricMean = (values: readonly number[]): number => Math.exp(mean(values.map(Math.log)))

export function variance(values: readonly number[]): number {
  const center = mean(values)
  return values.reduce((sum, value) => sum + (value - center) ** 2, 0) / (values.length - 1)
}

const logRatios = ([reference, subject]: Series): number[] => subject.map((value, i) => Math.log(value / reference[i]))
const pooledVariance = (series: Series[]): number => mean(series.map((one) => variance(logRatios(one))))

/**
 * Compares all of `series` together. A few pairs say little about their own noise, so it is also estimated from `similar`,
 * which includes them. The larger estimate counts.
 */
export function compare(series: Series[], similar = series): Comparison {
  const logs = series.flatMap(logRatios)
  const degrees = similar.length * (similar[0][0].length - 1)
  const error = Math.sqrt(Math.max(pooledVariance(series), pooledVariance(similar)) / logs.length)
  const margin = Math.exp(T_99[Math.min(degrees, T_99.length) - 1] * error)
  const ratio = Math.exp(mean(logs))
  const least = Math.max(margin, LEAST_RATIO)
  const verdict = ratio > least ? 'more' : ratio < 1 / least ? 'less' : 'same'
  return { ratio, low: ratio / margin, high: ratio * margin, verdict }
}
