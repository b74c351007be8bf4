/** The page that a browser shows if it has used a host name that the server does not accept. */
import type { FastifyReply } from 'fastify'
import { nameIn } from './site.js'
import { escapeXml } from './xml.js'

/** The name is not repeated in a command, because a link from a stranger may have chosen it. */
export function sendRefusedHost(reply: FastifyReply, host = ''): FastifyReply {
  return reply.code(421).header('content-security-policy', "default-src 'none'").type('text/html; charset=utf-8')
    .send(`<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Unknown host name</title>
<h1>Unknown host name</h1>
<p>This dfs server does not accept the name <strong>${escapeXml(nameIn(host))}</strong>. Use its IP address instead.</p>
<p>If this is your server and your name for it, add <code>--allow-host NAME</code> to the command that starts it,
such as <code>dfs http on</code>.</p>
`)
}
