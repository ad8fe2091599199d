/** Routes to a folder with files. */
import { z } from 'zod'
import { OWN_HEADERS } from '../../route/headers.ts'
import { fieldName, fieldValue, text } from './values.ts'

const name = z
  .string()
  .regex(
    /^(?!\.)[^/\\\0]+(?:\/(?!\.)[^/\\\0]+)*$/,
    'must be the name of a file within the folder, and no part of it may begin with a dot',
  )

/** What describes the bytes that are sent. */
const OF_CONTENT =
  /^(content-encoding|content-range|accept-ranges|etag|last-modified|date|set-cookie)$/i

const fileHeader = fieldName.refine(
  (text) => !OWN_HEADERS.test(text) && !OF_CONTENT.test(text),
  'can only be set by the front; remove this header',
)

export const filesTerms = {
  files: text.describe(
    'Folder with the files, relative to this file. What `*` matches names the file. Names that begin with a dot are not served, except in `/.well-known/`.',
  ),
  index: name.default('index.html').describe('File that is served for a folder.'),
  fallback: name
    .optional()
    .describe(
      'File for pages that do not exist, as in a single-page app. Default: such requests get 404.',
    ),
  extensions: z
    .array(
      z.string().regex(/^[^./\\\0][^/\\\0]*$/, 'must be an ending without its dot, such as `html`'),
    )
    .min(1)
    .max(8)
    .optional()
    .describe(
      'Extensions to try for a missing file: with `[html]`, `/about` serves `about.html`. Absent: none.',
    ),
  browse: z
    .boolean()
    .optional()
    .describe('Lists a folder without `index`, as a page or JSON. Default: such requests get 404.'),
  fileHeaders: z
    .record(
      z
        .string()
        .regex(
          /^[^/\\\0]+$/,
          'must be the name of a file without its folder, such as `*.js`; for a folder, add a route for that folder before this route',
        ),
      z.record(fileHeader, fieldValue),
    )
    .optional()
    .describe(
      'Response headers by the name of the file: `"*.{js,css}": { Cache-Control: max-age=3600 }`. All matching patterns apply, and later headers replace earlier ones.',
    ),
}

export type FilesConfig = z.output<z.ZodObject<typeof filesTerms>>
