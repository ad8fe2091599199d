# Alerts for Prometheus. They expect that all fronts and nodes of a cluster are scraped by one job whose name
# begins with `aries` (docs/guides/observability.md). `critical`: clients are affected, or soon will be.
groups:
  - name: aries
    rules:
      # Members
      - alert: AriesMemberDown
        expr: up{job=~"aries.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer on its admin port"
          description: The others take over its work, if there are any. See the log of the member.
      # Its supervisor starts it again so soon that it is up at most scrapes.
      - alert: AriesMemberRestartsOften
        expr: changes(process_start_time_seconds{job=~"aries.*"}[30m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times in half an hour"
          description: >-
            Each time, its clients have to reconnect. See the log of the member, and that of the system for a
            lack of memory.
      - alert: AriesNodeNotReady
        expr: aries_node_ready == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.id }} is not ready"
          description: "`aries status` shows why."
      - alert: AriesNoNodeReady
        expr: max by (job) (aries_node_ready) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.job }} is ready"
          description: >-
            Most often the store is unavailable, is full or accepts no writes. Workers refuse changes with
            503 ARIES_E_STORE until it is back. `aries status` shows the reason.
      # A node finds out when it writes, so the others may still be ready.
      - alert: AriesStoreRefusesData
        expr: max by (job) (aries_node_store_refusing) == 1
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "The store of {{ $labels.job }} takes no new data"
          description: >-
            Most often its disk or its quota is full. Changes of workers get 503 ARIES_E_STORE until it has
            room again. `aries status` shows the reason.
      # A short absence, as in a handover, is no reason to call anybody.
      - alert: AriesStoreHasOneCopy
        expr: max by (job) (aries_node_store_standby_missing_seconds) > 60
        labels: { severity: warning }
        annotations:
          summary: "The store of {{ $labels.job }} has had no synchronous standby for {{ $value | humanizeDuration }}"
          description: >-
            New writes are certain to be only on the primary's disk. Bring the standby back, or see
            "When the store has no standby" in docs/reference/stores.md.
      # A pin or a single machine is a choice, and a dead member has its own alert.
      - alert: AriesCannotLoseMachine
        expr: max by (job, cause) (aries_node_machine_loss_risk{cause=~"monitor|standby|room"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} would not survive the loss of a machine: {{ $labels.cause }}"
          description: "`aries status` shows why."
      # The dead have no metrics. Who was a node tells the last day, who is alive `up` and the others.
      - alert: AriesAllNodesDown
        expr: |
          max by (job) (last_over_time(aries_node_ready[1d])) >= 0
          unless max by (job) (aries_node_ready) >= 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.job }} answers"
          description: >-
            Tasks and workers are unavailable. Fronts go on serving files and upstreams. See the logs of the nodes.
      - alert: AriesAllFrontsDown
        expr: |
          max by (job) (
            up{job=~"aries.*"} unless on (job, instance) last_over_time(aries_node_ready[1d])) == 0
          or max by (job) (aries_members{role="front", state="alive"}) == 0
            and max by (job) (aries_members{role="front", state="unreachable"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No front of {{ $labels.job }} answers"
          description: No client can connect. See the logs of the fronts.
      - alert: AriesMemberUnreachable
        expr: max by (job, role) (aries_members{state="unreachable"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Members of {{ $labels.job }} cannot reach {{ $value }} of the {{ $labels.role }}s"
          description: >-
            A machine or a network has failed, or the cluster file has a member that nobody started.
            `aries nodes` shows which.
      - alert: AriesMemberSick
        expr: max by (job, member) (aries_member_sick) == 1
        labels: { severity: warning }
        annotations:
          summary: "The clients of {{ $labels.member }} fare far worse than those of its peers"
          description: >-
            Its network, disk or CPU may be failing. `aries status` shows the evidence, and whether it has left
            service.
      - alert: AriesPathBad
        expr: aries_member_bad_path == 1
        labels: { severity: warning }
        annotations:
          summary: "The path between {{ $labels.id }} and {{ $labels.node }} is bad"
          description: See the network between their machines. `aries status` shows the evidence.
      - alert: AriesMembersDiffer
        expr: max by (job, in) (aries_members_differ) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The members of {{ $labels.job }} differ in their {{ $labels.in }}"
          description: "A copy or a deploy has not reached all machines. `aries status` shows which differ."

      # Virtual IPs
      - alert: AriesAddressNotHeld
        expr: max by (job, address) (aries_front_address_held) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No front that answers holds {{ $labels.address }}"
          description: "Its clients cannot connect. `aries status` shows why each front does not take it."
      - alert: AriesAddressHeldTwice
        expr: sum by (job, address) (aries_front_address_held) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} fronts hold {{ $labels.address }}"
          description: They neither hear each other at their addressPort nor see each other's ARP. See the network.
      - alert: AriesAddressWithoutStandby
        expr: sum by (job, address) (aries_front_address_able) < 2
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "No other front could take {{ $labels.address }}"
          description: "`aries status` shows why. A drained front needs `aries undrain`."
      - alert: AriesAddressTakenOften
        expr: sum by (job) (increase(aries_front_address_takeovers_total[1h])) > 2 * count by (job) (max by (job, address) (aries_front_address_held))
        labels: { severity: warning }
        annotations:
          summary: "The addresses of {{ $labels.job }} were taken over {{ $value | humanize }} times in an hour"
          description: >-
            Each time, their clients have to reconnect. If no front has crashed, its machine or the network has
            stood still: choose a slower `gossip.preset`.

      # Clients
      - alert: AriesRouteErrors
        expr: |
          sum by (job, route) (rate(aries_front_route_requests_total{code="5xx"}[5m]))
            / sum by (job, route) (rate(aries_front_route_requests_total[5m])) > 0.05
          and sum by (job, route) (increase(aries_front_route_requests_total{code="5xx"}[5m])) > 10
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.route }} fail"
          description: The access log has the error code of each request (docs/reference/errors.md).
      # A server that hangs causes no errors as long as its clients leave before the front's time limit.
      - alert: AriesRouteHangs
        expr: |
          sum by (job, route) (rate(aries_front_route_gave_up_total[1m]))
            / (sum by (job, route) (rate(aries_front_route_requests_total[1m]))
              + sum by (job, route) (rate(aries_front_route_aborts_total[1m]))) > 0.5
          and sum by (job, route) (increase(aries_front_route_gave_up_total[1m])) >= 3
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the clients of {{ $labels.route }} give up waiting"
          description: Its servers hang or are overloaded. The admin page shows which of them.
      - alert: AriesRouteSlow
        # Set the limit to what your clients accept, and exclude routes with long downloads or event streams.
        expr: |
          histogram_quantile(0.99,
            sum by (job, route, le) (rate(aries_front_route_duration_seconds_bucket[5m]))) > 2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One in a hundred requests to {{ $labels.route }} takes more than {{ $value | humanizeDuration }}"
          description: "`aries explain --requests` shows where the time went."
      - alert: AriesRouteFull
        expr: sum by (job, route) (aries_front_route_requests_queued) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Requests to {{ $labels.route }} wait, because every target is full"
          description: Add nodes or upstreams, or raise `balance.inFlightMax` if the targets have capacity left.
      - alert: AriesFrontOverloaded
        expr: sum by (job, id) (rate(aries_front_requests_refused_total{why="lag"}[5m])) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Front {{ $labels.id }} refuses requests, because it is overloaded"
          description: Add a front, or give it more cores and shards.
      - alert: AriesFewFilesLeft
        expr: process_open_fds{role=~"front|node"} / process_max_fds{role=~"front|node"} > 0.8
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.id }} has {{ $value | humanizePercentage }} of its file descriptors open"
          description: Without free descriptors it accepts no connections. Raise LimitNOFILE.

      # Upstreams
      - alert: AriesUpstreamUnhealthy
        expr: min by (job, upstream) (aries_front_upstream_up) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The upstream {{ $labels.upstream }} is unhealthy"
          description: "`aries upstreams` shows why."
      - alert: AriesRouteWithoutUpstream
        expr: |
          max by (job, route) (
            aries_front_upstream_weight * on (job, id, upstream) group_left () aries_front_upstream_up) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No upstream of {{ $labels.route }} is healthy"
          description: "`aries upstreams` shows why."

      # Certificates
      - alert: AriesCertificateExpires
        # Certificates of a few days are renewed in their second half.
        expr: |
          aries_front_certificate_not_after_seconds - time() < 14 * 86400
          unless aries_front_certificate_not_after_seconds - time()
            > (aries_front_certificate_not_after_seconds - aries_front_certificate_not_before_seconds) / 4
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.subject }} expires in {{ $value | humanizeDuration }}"
          description: >-
            Front {{ $labels.id }} uses {{ $labels.file }}. It loads the file again when it changes.
      - alert: AriesCertificateExpiresSoon
        expr: |
          aries_front_certificate_not_after_seconds - time() < 2 * 86400
          unless aries_front_certificate_not_after_seconds - time()
            > (aries_front_certificate_not_after_seconds - aries_front_certificate_not_before_seconds) / 8
        labels: { severity: critical }
        annotations:
          summary: "The certificate of {{ $labels.subject }} expires in {{ $value | humanizeDuration }}"
          description: "Front {{ $labels.id }} uses {{ $labels.file }}."
      - alert: AriesCertificateNotObtained
        expr: aries_front_certificate_failures >= 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} attempts to obtain a certificate for {{ $labels.domain }} failed"
          description: "The old certificate stays in use until it expires. `aries status` shows the reason."

      # Workers
      - alert: AriesProcessCrashed
        expr: increase(aries_node_process_restarts_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A {{ $labels.process }} process of node {{ $labels.id }} has crashed"
          description: >-
            Its workers open again with their committed state, and their clients have to reconnect.
            The log of the node has the reason.
      - alert: AriesCommandKeepsCrashing
        expr: increase(aries_node_copy_restarts_total[10m]) > 2.5
        labels: { severity: warning }
        annotations:
          summary: "The command {{ $labels.command }} keeps crashing on node {{ $labels.id }}"
          description: "Each crash may fail the requests of that copy. `aries ps` shows the last end, and `aries logs` the output."
      - alert: AriesCommandHung
        expr: increase(aries_node_copy_hangs_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A copy of the command {{ $labels.command }} has hung on node {{ $labels.id }}"
          description: It answered nothing for longer than `responseTimeoutMs`, and was replaced.
      - alert: AriesScheduledRunFailed
        expr: max by (job, schedule, outcome) (increase(aries_node_schedule_runs_total{outcome=~"failed|lost|skipped"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "The schedule {{ $labels.schedule }} has a {{ $labels.outcome }} run"
          description: "No run is repeated. `aries schedules` has the reason, and starts one with `--run`."
      - alert: AriesScheduleOverdue
        expr: time() - max by (job, schedule) (aries_node_schedule_due_timestamp_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No node starts the schedule {{ $labels.schedule }}"
          description: "Check the store, the `pin` of the schedule, and whether its nodes are drained."
      - alert: AriesTurnsFail
        expr: sum by (job, kind) (increase(aries_node_failed_turns_total{kind=~"message|session|alarm"}[10m])) > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Turns of the kind {{ $labels.kind }} fail in {{ $labels.job }}"
          description: "No route counts these failures. The logs of the nodes have the errors, and `aries status` those that began with a deploy."
      - alert: AriesShardCrashed
        expr: increase(aries_front_shard_restarts_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A shard of front {{ $labels.id }} has crashed"
          description: Its clients had to reconnect. The log of the front has the reason.
      - alert: AriesMovesFail
        expr: sum by (job, id) (increase(aries_node_moves_total{result="failed"}[15m])) > 5
        labels: { severity: warning }
        annotations:
          summary: "Workers cannot leave node {{ $labels.id }}"
          description: They keep serving there, but a drain or a restart takes longer. See the log of the node.
