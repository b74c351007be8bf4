/** Adapts the daemon's messages, which it writes for the command line, to the web page. */

const FLAG = /(^|[\s`])--[a-z]/

/** A message has the form "problem; advice, or other advice". This removes each advice that names a flag. */
export function withoutFlags(message: string): string {
  const at = message.lastIndexOf('; ')
  const advice = message.slice(at + 2)
  if (at < 0 || !FLAG.test(advice)) return message
  const choices = advice.split(/,? or (?=[a-z-])|, (?=--)/).filter((choice) => !FLAG.test(choice))
  return choices.length > 0 ? `${message.slice(0, at)}; ${choices.join(', or ')}` : message.slice(0, at)
}
