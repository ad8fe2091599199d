# The members. Each is a service of compose.yaml with the same name, and has an address of its own.
# The health checks expect the admin API at port 7300.
cluster: containers
epoch: 1
nodes:
  - { id: n1, host: n1, bind: 0.0.0.0, gossip: 7100, data: 7200, admin: 7300 }
  - { id: n2, host: n2, bind: 0.0.0.0, gossip: 7100, data: 7200, admin: 7300 }
  - { id: n3, host: n3, bind: 0.0.0.0, gossip: 7100, data: 7200, admin: 7300 }
fronts:
  - { id: f1, host: f1, bind: 0.0.0.0, gossip: 7100, admin: 7300 }
  - { id: f2, host: f2, bind: 0.0.0.0, gossip: 7100, admin: 7300 }
