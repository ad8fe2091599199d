/** What no test of the contract uses, and why. An entry that is not needed fails, so the list can only shrink. */
export const EXCUSED: Readonly<Record<string, string>> = {
  'error ARIES_E_HOST_SILENT': 'members tell it each other, and then ask another node',
  'error ARIES_E_NOT_REGISTERED': 'members tell it each other, and then ask another node',
  'error ARIES_E_FENCED': 'members ask the new owner; a user meets it only in a race of two owners',
  'error ARIES_E_INTERNAL': 'only a bug of Aries causes it',
}
