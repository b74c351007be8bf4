/** A project that `npm ci` can install without a network: copies of some of the packages that dfs itself depends on. */
import { cpSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { must, REPOSITORY } from '../helpers/run.js'

const PACKAGES = ['eslint', 'fastify', 'markdown-it', 'preact', 'ajv', 'diff', 'isomorphic-git', 'pino', 'semver']

export function npm(template: string, cwd: string, ...args: string[]): Promise<string> {
  const options = ['--offline', '--ignore-scripts', '--no-audit', '--no-fund', '--no-update-notifier']
  return must('npm', [...args, ...options, '--cache', join(template, 'cache')], { cwd })
}

/** Makes the project in `dir`, with its lock file. The first call also fills the cache in `template`. */
export async function makeProject(template: string, dir: string): Promise<void> {
  if (!existsSync(template)) await packAll(template)
  const dependencies = Object.fromEntries(PACKAGES.map((name) => [name, `file:${join(template, `${name}.tgz`)}`]))
  mkdirSync(dir)
  writeFileSync(join(dir, 'package.json'), JSON.stringify({ name: 'project', dependencies }))
  await npm(template, dir, 'install', '--package-lock-only')
}

export function countProjectFiles(): number {
  const entries = PACKAGES.flatMap((name) => readdirSync(sourceOf(name), { recursive: true, withFileTypes: true }))
  return entries.filter((entry) => entry.isFile()).length
}

const sourceOf = (name: string): string => join(REPOSITORY, 'node_modules', name)

async function packAll(template: string): Promise<void> {
  const folder = join(template, 'package')
  for (const name of PACKAGES) {
    cpSync(sourceOf(name), folder, { recursive: true })
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ name, version: '1.0.0' }))
    await must('tar', ['-czf', `${name}.tgz`, 'package'], { cwd: template })
    rmSync(folder, { recursive: true })
  }
}
