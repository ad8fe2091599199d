# One application at two listeners. Only the inner one leads to its administration and to the dashboard.
listeners:
  - { name: outer, http: "[::]:80" }
  - { name: inner, http: 10.0.0.10:8080 }
backends:
  app: { upstreams: [http://10.0.0.1:3000, http://10.0.0.2:3000], health: { path: /ready } }
routes:
  - { listener: outer, path: [/admin/*, /metrics], respond: { status: 404 } }
  - { listener: inner, host: dashboard.internal, path: /*, upstreams: [http://10.0.0.3:3000] }
  - { path: /*, backend: app }
