/** All keys of a wrangler file, and how Aries supports them. docs/reference/durable-objects.md has a summary. */

/**
 * `idle`: the key has a meaning only at Cloudflare. `missing`: the key is not supported; the text has the reason or
 * an alternative.
 */
export type KeySupport = 'used' | 'idle' | { readonly missing: string }
type KeySupports = Readonly<Record<string, KeySupport>>

const CLOUDFLARE_ONLY = 'this feature exists only at Cloudflare'
const missing = (words: string): KeySupport => ({ missing: words })

const TOP_LEVEL: KeySupports = {
  $schema: 'idle',
  alias: 'used',
  dev: 'used',
  env: 'used',
  addresses: missing('Aries cannot receive email; let a mail service send it as an HTTP request'),
  data_blobs: missing('bindings of files are not supported; import the file instead'),
  dependencies_instrumentation: 'idle',
  keep_vars: 'idle',
  pages_build_output_dir: missing('Pages is not supported; use `main` and `assets`'),
  send_metrics: 'idle',
  site: missing('Workers Sites is not supported; use `assets`'),
  text_blobs: missing('bindings of files are not supported; import the file instead'),
  wasm_modules: missing('bindings of files are not supported; import the file instead'),
  // Build tools write these.
  configPath: 'idle',
  definedEnvironments: 'idle',
  legacy_env: 'idle',
  targetEnvironment: 'idle',
  topLevelName: 'idle',
  userConfigPath: 'idle',
}

/** Keys that environments inherit from the top level. */
const INHERITED: KeySupports = {
  name: 'used',
  access: missing(
    'Cloudflare Access does not protect the project here; configure authentication on a route: docs/reference/access.md',
  ),
  account_id: 'used',
  assets: 'used',
  base_dir: 'idle',
  build: 'used',
  cache: 'idle',
  compatibility_date: 'used',
  compatibility_flags: 'used',
  compliance_region: 'idle',
  exports: 'used',
  find_additional_modules: missing(
    'Aries bundles only the modules that an `import` names; import the other modules explicitly',
  ),
  first_party_worker: 'idle',
  jsx_factory: 'used',
  jsx_fragment: 'used',
  keep_names: 'used',
  limits: 'idle',
  logfwdr: 'idle',
  logpush: 'idle',
  main: 'used',
  migrations: 'used',
  minify: 'idle',
  no_bundle: 'idle',
  observability: 'idle',
  placement: 'idle',
  preserve_file_names: 'idle',
  preview_urls: 'idle',
  previews: 'idle',
  python_modules: 'idle',
  route: 'idle',
  routes: 'idle',
  rules: 'used',
  triggers: 'used',
  tsconfig: 'used',
  upload_source_maps: 'idle',
  version_metadata: 'used',
  workers_dev: 'idle',
}

const NOT_INHERITED: KeySupports = {
  define: 'used',
  durable_objects: 'used',
  secrets: 'used',
  services: 'used',
  vars: 'used',
  agent_memory: missing(CLOUDFLARE_ONLY),
  ai: 'used',
  ai_search: missing(CLOUDFLARE_ONLY),
  ai_search_namespaces: missing(CLOUDFLARE_ONLY),
  analytics: missing(CLOUDFLARE_ONLY),
  analytics_engine_datasets: 'used',
  artifacts: missing(CLOUDFLARE_ONLY),
  browser: missing('Aries starts no browser; connect to a browser of your own by its URL'),
  cloudchamber: missing(
    'no container is started, because Aries does not support containers; call a container of your own by its URL',
  ),
  connect: missing(
    'a project cannot accept TCP connections; use a `tcp` listener with a `worker` instead',
  ),
  containers: missing(
    'no container is started, because Aries does not support containers; call a container of your own by its URL',
  ),
  d1_databases: 'used',
  dispatch_namespaces: missing('Workers for Platforms is not supported'),
  federated_credentials: missing(CLOUDFLARE_ONLY),
  flagship: missing(CLOUDFLARE_ONLY),
  hyperdrive: 'used',
  images: missing(CLOUDFLARE_ONLY),
  kv_namespaces: 'used',
  k2: missing(CLOUDFLARE_ONLY),
  media: missing(CLOUDFLARE_ONLY),
  mtls_certificates: missing('client certificates are not supported; use `node:https`'),
  oidc_tokens: missing(CLOUDFLARE_ONLY),
  otlp: missing(CLOUDFLARE_ONLY),
  pipelines: missing(CLOUDFLARE_ONLY),
  queues: 'used',
  r2_buckets: 'used',
  ratelimits: 'used',
  realtimekit: missing(CLOUDFLARE_ONLY),
  secrets_store_secrets: missing('Secrets Store is not supported; use a secret of the environment'),
  send_email: missing('Aries cannot send email; call a mail service with `fetch`'),
  stream: missing(CLOUDFLARE_ONLY),
  streaming_tail_consumers: missing(
    'no other Worker gets the logs, because tail consumers are not supported; `aries logs` prints them',
  ),
  tail_consumers: missing(
    'no other Worker gets the logs, because tail consumers are not supported; `aries logs` prints them',
  ),
  unsafe: missing(CLOUDFLARE_ONLY),
  unsafe_hello_world: missing(CLOUDFLARE_ONLY),
  vectorize: missing(CLOUDFLARE_ONLY),
  vpc_networks: missing('this binding is not supported; connect to the service itself'),
  vpc_services: missing('this binding is not supported; connect to the service itself'),
  websearch: missing(CLOUDFLARE_ONLY),
  worker_loaders: missing('loading code at run time is not supported'),
  workflows: missing(
    'Workflows are not supported; a Durable Object with alarms can do their steps',
  ),
}

export const KEYS: KeySupports = { ...TOP_LEVEL, ...INHERITED, ...NOT_INHERITED }

export function isInherited(key: string): boolean {
  return key in INHERITED
}

export function isNotInherited(key: string): boolean {
  return key in NOT_INHERITED
}

/** Compatibility flags with behaviour that is not supported. All others work or make no difference. */
export const FLAGS: Readonly<Record<string, string>> = {
  fetcher_has_get_put_delete: 'stubs have no `get`, `put` and `delete` for URLs; use `fetch`',
  formdata_parser_converts_files_to_strings:
    'this flag has no effect: Aries always returns uploaded files of a form as `File` objects',
  python_workers: 'Python is not supported',
  unsafe_module: '`workerd:unsafe` is not supported',
  url_original: 'this flag has no effect: Aries always parses URLs as browsers do',
  webgpu: 'WebGPU is not supported',
}
