/**
 * Keeps npm from compiling better-sqlite3 12 for a Node that loads version 13 (lib/util/sqlite.ts). npm runs this script
 * before the install script of that package, which is `prebuild-install || node-gyp rebuild`. With the setting
 * `version`, prebuild-install only prints its version, and succeeds.
 *
 * It affects only dfs's own copy of the package. A project that shares one with dfs may need it.
 */
'use strict'
const fs = require('fs')
const path = require('path')

const folder = path.join(__dirname, '..', 'node_modules', 'better-sqlite3')
const settings = path.join(folder, '.prebuild-installrc')

if (Number(process.versions.napi) < 10) fs.rmSync(settings, { force: true })
else if (fs.existsSync(folder)) fs.writeFileSync(settings, 'version = true\n')
