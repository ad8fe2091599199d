# The configuration of the containers. Members apply a change at once.
map: ./cluster.yaml
key: ${ARIES_CLUSTER_KEY}
# The database has no TLS, and only the containers of this project are on its network.
store: postgres://aries:${PGPASSWORD}@db/aries?sslmode=disable
host: { processes: auto }
listeners:
  # The service `entry` passes connections on to this port, with the address of each client.
  - { http: 0.0.0.0:8080, proxyProtocol: { from: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16] } }
routes:
  - { path: /counter/:key, worker: ../workers/counter.ts }
accessLog: { file: stdout }
jobs: { output: /data/jobs }
