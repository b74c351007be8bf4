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

if (Number(process.versions.node.split('.')[0]) < 20) {
  quit('Node ' + process.versions.node + ' is too old; install Node 20 or later')
}
if (!fs.existsSync(program)) {
  quit(
    fs.existsSync(path.join(root, 'lib', 'drive.ts'))
      ? 'it is not built yet; run npm ci --prefix ' + root
      : 'the package was installed without being built, as npm install --ignore-scripts does from git; run ' +
          'npm install without --ignore-scripts, or install what npm pack makes of a clone',
  )
}
// Make the program appear to be started directly: it reads its arguments, and starts daemons from its own folder.
process.argv[1] = program
import(require('url').pathToFileURL(program).href).catch(function (error) {
  if (error && /MODULE_NOT_FOUND|DLOPEN/.test(String(error.code))) {
    quit('parts of it are missing, as after an install that was cut short; run ' + npm('install'))
  }
  throw error
})
