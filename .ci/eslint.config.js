/** The files in older-files.txt, which predate the linter, and docs/examples/ are only type-checked, not linted. */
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
      'bin/*.cjs',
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
      'no-restricted-imports': ['error', { name: 'fast-check', message: 'Import test/helpers/properties.ts instead.' }],
      // Brittle awaits its tests itself.
      '@typescript-eslint/no-floating-promises': ['error', { allowForKnownSafeCalls: ['test', 'TestFunction'] }],
      // A method may be async only because its interface requires it.
      '@typescript-eslint/require-await': 'off',
      // The rule cannot tell methods from arrow functions that are declared as methods, which are safe to pass around.
      '@typescript-eslint/unbound-method': 'off',
      '@typescript-eslint/no-unused-vars': ['error', { ignoreRestSiblings: true, argsIgnorePattern: '^_' }],
      '@typescript-eslint/restrict-template-expressions': [
        'error',
        { allowNumber: true, allowBoolean: true, allowNullish: true },
      ],
    },
  },
  {
    // These folders change files by themselves.
    files: ['lib/{git,history,join,mailbox,offline-work,replica,whole-folders}/**/*.ts'],
    rules: {
      'no-restricted-syntax': [
        'error',
        ...[
          "ObjectExpression > Property[key.name='type'][value.value='create']",
          "CallExpression[callee.property.name=/^(make|makeUnlinked|makeWhole|perform)$/]:matches([callee.object.name='posix'], [callee.object.property.name='posix'])",
        ].map((selector) => ({ selector, message: 'Create files with TreeWriter (lib/tree/writer/).' })),
      ],
    },
  },
)
