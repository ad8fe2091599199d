# The configuration of the containers. Members apply a change at once.
edition: 2
map: ./cluster.yaml
key: ${ARIES_CLUSTER_KEY}
encryption: required
store: postgres://aries:${PGPASSWORD}@db/aries
host: { processes: auto }
listeners:
  - { http: 0.0.0.0:8080 }
routes:
  - { path: /counter/:key, worker: ../workers/counter.ts }
accessLog: { file: stdout }
jobs: { output: /data/jobs }
