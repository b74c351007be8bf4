/** Lints what is newer than the linter. The files in older-files.txt and docs/examples/ are exempt: they are only type-checked. */
import { readFileSync } from 'node:fs'
import js from '@eslint/js'
import ts from 'typescript-eslint'

const older = readFileSync(new URL('older-files.txt', import.meta.url), 'utf8')
  .trim()
  .split('\n')

export default ts.config(
  {
    ignores: [
      'dist/',
      'node_modules/',
      'mount/native/',
      '.ci/',
      'test/fixtures/',
      'docs/examples/',
      'lib/gateway/page/build.mjs',
      'bin/launch.cjs',
      ...older,
    ],
  },
  js.configs.recommended,
  ...ts.configs.recommendedTypeChecked,
  {
    files: ['**/*.ts'],
    languageOptions: { parserOptions: { project: './tsconfig.json', tsconfigRootDir: process.cwd() } },
  },
  {
    files: ['lib/gateway/page/**'],
    languageOptions: { parserOptions: { project: './lib/gateway/page/tsconfig.json', tsconfigRootDir: process.cwd() } },
  },
  {
    files: ['**/*.ts', '**/*.tsx'],
    linterOptions: { reportUnusedDisableDirectives: 'error' },
    rules: {
      '@typescript-eslint/explicit-module-boundary-types': 'error',
      // Brittle runs its tests by itself.
      '@typescript-eslint/no-floating-promises': ['error', { allowForKnownSafeCalls: ['test', 'TestFunction'] }],
      // An async method may have nothing to wait for: its interface says that others have.
      '@typescript-eslint/require-await': 'off',
      // Methods are handed around as arrow functions are: TypeScript does not tell which they are.
      '@typescript-eslint/unbound-method': 'off',
      '@typescript-eslint/no-unused-vars': ['error', { ignoreRestSiblings: true, argsIgnorePattern: '^_' }],
      '@typescript-eslint/restrict-template-expressions': [
        'error',
        { allowNumber: true, allowBoolean: true, allowNullish: true },
      ],
    },
  },
)
