# The configuration of all members. A change replaces the pods one after another, like a new image.
map: ./cluster.yaml
key: ${ARIES_CLUSTER_KEY}
# A pod under a CPU limit stands still for moments, which the default would take for its death.
store: postgres://aries:${PGPASSWORD}@postgres/aries
host: { processes: auto }
listeners:
  - { http: 0.0.0.0:8080 }
routes:
  - { path: /counter/:key, worker: ../workers/counter.ts }
accessLog: { file: stdout }
jobs: { output: /data/jobs }
