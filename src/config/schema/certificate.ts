/** Section `certificate`: members that get the cluster key by their certificates. */
import { z } from 'zod'
import { text } from './values.ts'

export const certificateSchema = z
  .strictObject({
    cert: text.describe(
      'Certificate file of this member with its chain (PEM), relative to this file.',
    ),
    key: text.describe('Private key file (PEM).'),
    ca: text.describe('File with the certificates of the authorities that certify members (PEM).'),
    names: z
      .array(text)
      .min(1)
      .max(100)
      .optional()
      .describe(
        'DNS names and URIs, of which the certificate of a member needs one: `*.shop.internal`, `spiffe://shop.internal/aries/*`. `*` accepts every certificate of the authorities. Default: those in `cert`.',
      ),
  })
  .describe(
    'Gets the cluster key from the other members by a certificate, instead of `key` or `keyFile`. Changed files are reloaded.',
  )
