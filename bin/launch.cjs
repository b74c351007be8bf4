#!/usr/bin/env node
/**
 * The package's `dfs` command. It is plain JavaScript that runs on every Node version, and depends on nothing that is
 * built or installed, so that it can report what is missing.
 */
'use strict'
var fs = require('fs')
var path = require('path')

var root = path.dirname(__dirname)
var program = path.join(root, 'dist', 'bin', 'dfs.js')

function quit(message) {
  console.error('dfs: ' + message)
  process.exit(1)
}

/** The npm command line for the folder in which dfs was installed. */
function npm(what) {
  var modules = path.dirname(root)
  if (path.basename(modules) !== 'node_modules') return 'npm ci --prefix ' + root
  var base = path.dirname(modules)
  return path.basename(base) === 'lib' ? 'npm ' + what + ' -g' : 'npm ' + what + ' --prefix ' + base
}

if (Number(process.versions.node.split('.')[0]) < 26) {
  quit('Node ' + process.versions.node + ' is too old; install Node 26 or later')
}
if (!fs.existsSync(program)) {
  quit(
    fs.existsSync(path.join(root, 'lib', 'drive.ts'))
      ? 'this clone has not been built yet; run npm ci --prefix ' + root
      : 'the package was installed from git without being built; run npm install without --ignore-scripts, ' +
          'or run npm pack in a clone and install the resulting file',
  )
}
// Make the program appear to be started directly: it reads its arguments, and starts daemons from its own folder.
process.argv[1] = program
import(require('url').pathToFileURL(program).href).catch(function (error) {
  if (error && /MODULE_NOT_FOUND|DLOPEN/.test(String(error.code))) {
    quit(
      'the installation is incomplete, perhaps because it was interrupted or Node has changed; run ' + npm('install'),
    )
  }
  throw error
})
