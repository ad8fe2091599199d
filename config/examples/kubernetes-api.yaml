# Kubernetes API servers. TLS passes through, and the checks have their own.
accessLog: { file: stdout, tcp: true }
listeners:
  - tcp: "[::]:6443"
    upstreams: [tcp://10.0.0.1:6443, tcp://10.0.0.2:6443, tcp://10.0.0.3:6443]
    health: { path: /readyz, expect: [200], tls: { verify: false } }
