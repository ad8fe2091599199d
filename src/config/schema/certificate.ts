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
        'DNS names and URIs of members, such as `*.shop.internal` or `spiffe://shop.internal/aries/*`. The certificate of a member must have one of these names. `*` accepts every certificate of the authorities. Default: the names in the certificate of this member.',
      ),
  })
  .describe(
    'Certificate by which this member gets the cluster key from the others, instead of `key` or `keyFile`. The files are read again when they change.',
  )
