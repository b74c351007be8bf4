/** Finds the links and anchors of Markdown pages, following GitHub's rules for the syntax that the manual uses. */

/** The targets of all links and images, except those with a scheme such as https:. Links in code do not count. */
export function relativeLinks(page: string): string[] {
  const prose = withoutBlocks(page).replace(/(`+)(?:(?!\n\n)[^])*?\1/g, '')
  const forms = /\]\(<?([^\s)>]+)>?(?:\s+"[^"]*")?\)|^\[[^\]^]+\]:\s+(\S+)|<(?:a|img)\s[^>]*?\b(?:href|src)="([^"]+)"/gm
  return [...prose.matchAll(forms)]
    .map((match) => match[1] ?? match[2] ?? match[3])
    .filter((target) => !/^[a-z][a-z+.-]*:/i.test(target))
}

/** The anchors of all headings. A repeated heading gets the suffix -1, then -2, and so on. */
export function anchorsOf(page: string): Set<string> {
  const anchors = new Set<string>()
  for (const [, heading] of withoutBlocks(page).matchAll(/^#{1,6} +(.*)$/gm)) {
    const first = anchorFor(heading)
    let anchor = first
    for (let count = 1; anchors.has(anchor); count++) anchor = `${first}-${count}`
    anchors.add(anchor)
  }
  return anchors
}

export function anchorFor(heading: string): string {
  return heading
    .replace(/\]\([^)]*\)/g, '')
    .trim()
    .toLowerCase()
    .replace(/[^\p{L}\p{N}_ -]/gu, '')
    .replaceAll(' ', '-')
}

/** Removes fenced code blocks and HTML comments. */
function withoutBlocks(page: string): string {
  return page.replace(/^ *(`{3,}|~{3,})[^]*?^ *\1 *$|<!--[^]*?-->/gm, '')
}
