# The service `entry`, which keeps the published port open while a front is replaced.
listeners:
  - tcp: 0.0.0.0:8080
    upstreams: [tcp://f1:8080, tcp://f2:8080]
    sendProxyProtocol: v2
