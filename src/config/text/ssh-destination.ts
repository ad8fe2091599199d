export const SSH_DESTINATION_WORDS =
  'must be a destination of ssh, such as root@203.0.113.5, an alias, or ssh://root@203.0.113.5:2222'

const USER = String.raw`(?:\w[\w.+@-]*@)?`
const NAME = String.raw`\w[\w.+-]*`
const IPV6 = String.raw`[\da-f]*:[\da-f]*:[\da-f:.]*`
const DESTINATION = new RegExp(
  String.raw`^(?:${USER}(?:${NAME}|${IPV6})|ssh://${USER}(?:${NAME}|\[${IPV6}\])(?::\d{1,5})?)$`,
  'i',
)

/** No such text is an option of ssh, or means something to the shell that runs a `ProxyCommand`. */
export function isSshDestination(text: string): boolean {
  return text.length <= 300 && DESTINATION.test(text)
}
