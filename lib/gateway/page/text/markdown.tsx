/**
 * Renders Markdown. The parser's tokens become elements from a fixed list, so no HTML is ever parsed, and HTML in the
 * file is shown as text. Pictures load only from the same drive or share.
 */
import markdownIt, { type Token } from 'markdown-it'
import { h, type ComponentChild, type JSX } from 'preact'
import { useMemo } from 'preact/hooks'
import { placeOf } from '../places.js'
import { hashOf } from '../route.js'

const TAGS = /^(p|h[1-6]|blockquote|ul|ol|li|em|strong|s|table|thead|tbody|tr|th|td)$/
const parser = markdownIt({ html: false, linkify: true })

/** A table can have far more cells than characters, emphasis nests without end, and many links can share one target. */
const MAX_BLOCK_TOKENS = 300_000
const MAX_DEPTH = 200
const MAX_ATTRIBUTE_CHARS = 4096

parser.block.ruler.before('table', 'limit', ({ tokens }) => {
  if (tokens.length > MAX_BLOCK_TOKENS) throw new RangeError('the text has too many elements')
  return false
})

export function Markdown({ text, url }: { text: string; url: string }): JSX.Element {
  return useMemo(() => rendered(text, url), [text, url])
}

/** A text that exceeds a limit is shown as it is. */
export function rendered(text: string, url: string): JSX.Element {
  try {
    return <div class="markdown">{nodesOf(parser.parse(text, {}), url)}</div>
  } catch (error) {
    if (error instanceof RangeError) return <pre>{text}</pre>
    throw error
  }
}

/** `url` is that of the file. */
function nodesOf(tokens: readonly Token[], url: string): ComponentChild[] {
  const open: { token?: Token; children: ComponentChild[] }[] = [{ children: [] }]
  for (const token of tokens) {
    if (token.nesting === 1) {
      if (open.push({ token, children: [] }) > MAX_DEPTH) throw new RangeError('the text is nested too deeply')
      continue
    }
    const closed = token.nesting === -1 ? open.pop()! : undefined
    open.at(-1)!.children.push(closed ? elementOf(closed.token!, closed.children, url) : leafOf(token, url))
  }
  return open[0].children
}

function elementOf(token: Token, children: ComponentChild[], url: string): ComponentChild {
  if (token.type === 'link_open') return linkTo(attribute(token, 'href'), children, url)
  if (token.hidden || !TAGS.test(token.tag)) return children
  if (token.tag === 'ol') return <ol start={Number(attribute(token, 'start') || 1)}>{children}</ol>
  return h(token.tag, { class: /center|right/.exec(attribute(token, 'style'))?.[0] }, children)
}

function leafOf(token: Token, url: string): ComponentChild {
  switch (token.type) {
    case 'inline':
      return nodesOf(token.children ?? [], url)
    case 'softbreak':
      return '\n'
    case 'hardbreak':
      return <br />
    case 'hr':
      return <hr />
    case 'code_inline':
      return <code>{token.content}</code>
    case 'fence':
    case 'code_block':
      return <pre>{token.content}</pre>
    case 'image': {
      const target = attribute(token, 'src')
      const file = fileAt(target, url)
      return file ? <img src={file} alt={token.content} loading="lazy" /> : linkTo(target, token.content || target, url)
    }
    default:
      return token.content
  }
}

function linkTo(target: string, children: ComponentChild, url: string): ComponentChild {
  if (/^(https?:\/\/|mailto:)/i.test(target))
    return (
      <a href={target} target="_blank" rel="noopener noreferrer">
        {children}
      </a>
    )
  const file = fileAt(target, url)
  return file ? <a href={hashOf({ place: placeOf(file) })}>{children}</a> : children
}

/** The address of the file that a relative link names. Undefined if it leads out of the drive or share. */
function fileAt(target: string, url: string): string | undefined {
  const root = /^.*?\/files\//.exec(url)?.[0]
  if (!root || target === '' || target.startsWith('#')) return undefined
  try {
    const { origin, pathname } = new URL(target, location.origin + url)
    return origin === location.origin && pathname.startsWith(root) ? pathname : undefined
  } catch {
    return undefined
  }
}

/** Empty if it is too long, so that such a link is shown as text. */
function attribute(token: Token, name: string): string {
  const value = String(token.attrGet(name) ?? '')
  return value.length > MAX_ATTRIBUTE_CHARS ? '' : value
}
