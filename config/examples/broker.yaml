# A message broker for the inner network. Each client returns to its server.
front: { tunnelIdleTimeoutMs: 3h }
listeners:
  - tcp: "[::]:5672"
    allow: [10.0.0.0/8, "fd00::/8"]
    sticky: { by: address }
    upstreams:
      - { url: [tcp://10.0.0.1:5672, tcp://10.0.0.2:5672], capacity: 2000 }
      - { url: tcp://10.0.1.1:5672, backup: true }
