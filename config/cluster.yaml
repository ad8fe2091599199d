# yaml-language-server: $schema=./cluster.schema.json
#
# The cluster file: the members and their addresses. Every front and node reads and watches this file.
# To add a node, add a line, increase `epoch`, and start the node with `aries node --id n4`.
# A node whose line is removed moves its workers to the other nodes and leaves the cluster.
# `aries check` validates the file.
cluster: demo
epoch: 1

# `gossip` is a UDP port, `data` and `admin` are TCP ports. Faster nodes get more work. Each node
# measures the speed of its cores, unless `speed` is set, such as `speed: 1.5`. Set it for all nodes
# or for none. `aries dev` gives its nodes `speed: 1`, so give that to a node that you add to them.
nodes:
  - { id: n1, host: 127.0.0.1, gossip: 7101, data: 7201, admin: 7301 }
  - { id: n2, host: 127.0.0.1, gossip: 7102, data: 7202, admin: 7302 }
  - { id: n3, host: 127.0.0.1, gossip: 7103, data: 7203, admin: 7303 }

# Fronts accept clients. They receive the load of the nodes by gossip, and own no workers.
fronts:
  - { id: f1, host: 127.0.0.1, gossip: 7100, admin: 7300 }
