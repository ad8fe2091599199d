/** The test of each pair of machines, and the addresses that follow from it. */
import { BlockList, isIPv4 } from 'node:net'

/** The members and the store stay within these ports. */
export const PORTS = { first: 7100, last: 7500 }
/** No member has them, so they are free and open on a machine that serves, too. */
const TESTED_PORTS = [7102, 7399]
const KINDS = ['TCP', 'UDP', 'ping']
const ADDRESSES_MAX = 8

/** One test that has succeeded. `source`: the address that the other side saw. Ping does not tell it. */
export interface Link {
  readonly from: string
  readonly to: string
  readonly kind: string
  readonly source: string | undefined
}

export interface Candidate {
  readonly destination: string
  /** The best first. A machine that has members has only their address. */
  readonly hosts: readonly string[]
}

/**
 * Perl, because a bare machine has neither Node nor `ping`. It answers from `ready` until its input ends, and tests its
 * arguments after a line of input. An answer counts only if it has the run's token, since networks reuse private addresses.
 */
export const LINKS_SCRIPT = String.raw`exec perl -e '
use IO::Socket::INET; use IO::Select;
$| = 1; alarm 120;
my ($token, $own, @targets) = @ARGV;
my @ports = (${TESTED_PORTS});
my $sockets = IO::Select->new;
for my $host (split /,/, $own) { for my $port (@ports) { for my $options ([Listen => 99, ReuseAddr => 1], [Proto => "udp"]) {
  $sockets->add(IO::Socket::INET->new(LocalAddr => $host, LocalPort => $port, @$options) or die "the test of the network needs port $port: $!\n");
} } }
my $server = fork or do {
  alarm 120;
  while (1) { for my $socket ($sockets->can_read) {
    my $peer = $socket->socktype == SOCK_STREAM ? $socket->accept : $socket->recv(my $word, 99) && $socket or next;
    $peer->send("$token " . $peer->peerhost);
  } }
};
sub ask {
  my ($host, $port, $kind) = @_;
  my $socket = IO::Socket::INET->new(PeerAddr => $host, PeerPort => $port, Proto => lc $kind) or exit;
  do { $socket->send($token) if $kind eq "UDP" } until IO::Select->new($socket)->can_read(0.3);
  $socket->recv(my $answer, 99);
  $answer =~ /^$token (\S+)/ ? $1 : exit;
}
sub ping {
  socket my $socket, AF_INET, SOCK_RAW, 1 or exit;
  connect $socket, pack_sockaddr_in(0, inet_aton(shift)) or exit;
  while (1) {
    send $socket, pack("n4", 0x0800, 0xf7fe, 0, 1), 0;
    next unless IO::Select->new($socket)->can_read(0.3);
    recv $socket, my $answer, 99, 0;
    return "" if substr($answer, 20, 1) eq "\0";
  }
}
print "ready\n";
if (<STDIN>) {
  my @tests = map { my $host = $_; map { my $kind = $_; fork or do {
    alarm 4;
    my ($source) = $kind eq "ping" ? ping($host) : map { ask($host, $_, $kind) } @ports;
    print "link $host $kind $source\n"; exit;
  } } qw(${KINDS.join(' ')}) } @targets;
  waitpid $_, 0 for @tests;
  print "done\n";
  <STDIN>;
}
kill 9, $server; wait' "$@"`

export const parseLinks = (from: string, output: string): Link[] =>
  output
    .split('\n')
    .map((line) => line.trim().split(' '))
    .filter(([first]) => first === 'link')
    .map(([, to, kind, source]) => ({ from, to: to!, kind: kind!, source }))

const PRIVATE = new BlockList()
for (const [network, bits] of [
  ['10.0.0.0', 8],
  ['172.16.0.0', 12],
  ['192.168.0.0', 16],
  ['100.64.0.0', 10],
] as const)
  PRIVATE.addSubnet(network, bits)
export const isPrivate = (address: string): boolean => PRIVATE.check(address)

/** An address that several machines have, as that of Docker's bridge, leads to none of the others. */
export const usableAddresses = (own: readonly string[], taken: readonly string[]): string[] =>
  own.filter((each) => isIPv4(each) && !taken.includes(each)).slice(0, ADDRESSES_MAX)

/** One address for each machine: private ones if all have one that works. `links` is undefined before the test. */
export function chooseHosts(machines: readonly Candidate[], links: readonly Link[] = []): string[] {
  const workOf = (host: string): number => links.filter(({ to }) => to === host).length
  const best = machines.map(({ hosts }) =>
    hosts.filter((host) => workOf(host) === Math.max(...hosts.map(workOf))),
  )
  const wantsPrivate = best.every((hosts) => hosts.some(isPrivate))
  return best.map((hosts) => hosts.find((host) => isPrivate(host) === wantsPrivate) ?? hosts[0]!)
}

export function linkRefusals(
  machines: readonly Candidate[],
  hosts: readonly string[],
  links: readonly Link[],
): string[] {
  return machines.flatMap(({ destination }, i) => {
    const peers = machines.flatMap((each, k) => {
      const found = links.filter(({ from, to }) => from === each.destination && to === hosts[i])
      return k === i ? [] : [{ host: hosts[k]!, found }]
    })
    const lacks = (found: Link[], kind: string) => !found.some((each) => each.kind === kind)
    const kinds = KINDS.filter((kind) => peers.some(({ found }) => lacks(found, kind)))
    const cutOff = peers.filter(({ found }) => kinds.some((kind) => lacks(found, kind)))
    if (cutOff.length > 0) {
      const from = cutOff.map(({ host }) => host)
      const { first, last } = PORTS
      return [
        `${destination}: ${from.join(' and ')} cannot reach it at ${hosts[i]} by ${kinds.join(', ')}; let them in at TCP and UDP ports ${first} to ${last} and with ping, in the firewall of your provider and in that of the machine:`,
        `  nftables, in the input chain of /etc/nftables.conf, before \`systemctl reload nftables\`: ip saddr { ${from.join(', ')} } meta l4proto { tcp, udp } th dport ${first}-${last} accept; icmp type echo-request accept`,
        `  ufw: ${from.map((host) => `ufw allow from ${host}`).join('; ')}`,
      ]
    }
    return peers.flatMap(({ host, found }) => {
      const other = found.find(({ source = host }) => source !== host)
      return other
        ? `${destination}: what ${host} sends arrives from ${other.source}; the machines need a network without NAT between them, such as a private network or WireGuard`
        : []
    })
  })
}
