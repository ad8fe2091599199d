# yaml-language-server: $schema=./aries.schema.json
#
# The configuration of the demo. docs/reference/config.md describes every key, and an editor with a
# YAML language server shows the descriptions as you type. Paths are relative to this file.
# ${VAR} and ${VAR:-default} are replaced with environment variables.
#
# Aries watches this file. A valid change takes effect at once; `aries status` lists changes that
# need a restart. An invalid change is rejected, and the old configuration stays active.
# `aries check` validates the file.

# The members of the cluster.
map: ./cluster.yaml

# The shared secret of all members. Required if a member is not on loopback.
# Create one with: openssl rand -base64 32
key: ${ARIES_CLUSTER_KEY:-}

# The database for owner records and worker state. SQLite works on one machine; for several use
# postgres://user:password@host/db
store: ${ARIES_STORE:-sqlite:../data/aries.db}

# Workers use as many cores as their load needs.
host: { processes: auto }

# Addresses where the fronts accept clients.
listeners:
  - { http: 127.0.0.1:8080 }

# The first route that matches a request is used.
routes:
  # Tasks are stateless. Each request runs on the node with the lowest cost.
  - { path: /hello, task: ../workers/hello.ts }
  # Under overload, requests wait their turn, and those that would take over a second get 503.
  - { path: /primes, task: ../workers/primes.ts, latencyTargetMs: 1s }

  # Workers are stateful: one per key, each on exactly one node. /room/:key also accepts WebSockets.
  - { path: /counter/:key, worker: ../workers/counter.ts }
  - { path: /room/:key, worker: ../workers/room.ts }
  # A worker with a SQLite database.
  - { path: /shop/:key, worker: ../workers/shop.ts }
  # A chat with a language model, by default that of Ollama on this machine: see the file.
  - { path: /assistant/:key, worker: ../workers/assistant.ts }

  # Upstreams: servers that Aries does not manage.
  - { path: /legacy/*, upstreams: ["http://127.0.0.1:9001", "http://127.0.0.1:9002"] }

  # The same upstreams through the http-proxy forwarder, for comparison.
  - path: /legacy-http-proxy/*
    upstreams: ["http://127.0.0.1:9001", "http://127.0.0.1:9002"]
    forwarder: http-proxy

# Demo upstreams that `aries dev` starts. Your own project does not need them.
dev:
  upstreams: ["http://127.0.0.1:9001", "http://127.0.0.1:9002"]

# Folders with the modules that `aries run` may run as jobs, e.g. `aries run primes.ts 1000000`.
jobs:
  folders: [../workers/jobs]
