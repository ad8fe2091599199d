#!/bin/sh
# Closes the ports of one node's copies to other machines. `aries-firewall.socket` starts it for each connection of a node.
#
# Each line of the input lists all those ports. The table belongs to the running `nft`, so a reload of the firewall leaves
# it alone, and the kernel removes it when the input ends. It only drops packets, so it opens nothing that other rules close.
set -fu
table="inet aries_copies_$(cut -c 1-8 /proc/sys/kernel/random/uuid)"

commands() {
  echo "add table $table { flags owner; }"
  echo "add set $table ports { type inet_service; }"
  echo "add chain $table input { type filter hook input priority filter; }"
  echo "add rule $table input tcp flags & (syn | ack) == syn iif != lo tcp dport @ports drop"
  while read -r ports; do
    # Programs run as the user of the node. They must not close ports such as that of SSH.
    set -- $(cat /proc/sys/net/ipv4/ip_local_port_range)
    line="flush set $table ports"
    for port in $ports; do
      [ "$port" -ge "$1" ] && [ "$port" -le "$2" ] || return
      line="$line; add element $table ports { $port }"
    done
    echo "$line"
    # `nft` says nothing when a command succeeds. The error for this word tells the node that the line is done.
    echo end_of_commands
  done
}

commands | {
  # It would write a history file to its home.
  HOME=/dev/null nft --interactive 2>&1 >/dev/null
  # The table is gone. The end of the connection tells the node so.
  kill $$
}
