# A PostgreSQL primary with replicas. An agent at port 8008, such as Patroni, tells the role of each server.
listeners:
  - { tcp: "[::]:5000", backend: primary }
  - { tcp: "[::]:5001", backend: replicas }
backends:
  primary:
    upstreams: &servers [tcp://10.0.0.1:5432, tcp://10.0.0.2:5432, tcp://10.0.0.3:5432]
    health: { port: 8008, path: /primary, expect: [200] }
    closeWhenDown: true
  replicas:
    upstreams: *servers
    health: { port: 8008, path: /replica, expect: [200] }
    closeWhenDown: true
