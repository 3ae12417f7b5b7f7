# Prometheus alert rules for swarmd. Scrape each swarm as one job.
groups:
  - name: swarmd
    rules:
      - alert: SwarmServiceLacksReplicas
        expr: max by (job, service) (swarm_service_desired_replicas - swarm_service_running_replicas) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Service {{ $labels.service }} lacks {{ $value }} replicas
          description: Run "swarmctl service ps {{ $labels.service }}" to see why.

      - alert: SwarmTasksKeepFailing
        expr: sum by (job, service) (increase(swarm_task_failures_total[15m])) > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Tasks of {{ $labels.service }} keep failing
          description: Run "swarmctl service logs {{ $labels.service }}".

      - alert: SwarmJobFailed
        expr: max by (job, name) (swarm_problem{code="job_failed"})
        labels:
          severity: warning
        annotations:
          summary: Job {{ $labels.name }} has failed
          description: Run "swarmctl service logs {{ $labels.name }}".

      - alert: SwarmTaskNearMemoryLimit
        expr: swarm_task_memory_bytes > 0.9 * swarm_task_memory_limit_bytes
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Task {{ $labels.service }}.{{ $labels.slot }} uses over 90% of its memory limit
          description: Raise --limit-memory before the kernel kills the task.

      - alert: SwarmNodesDown
        expr: max by (job) (sum by (job, instance) (swarm_nodes{state!="ready", availability!="drain"})) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Nodes are down or disconnected
          description: Run "swarmctl node ls". Drain or remove a node that is off on purpose.

      - alert: SwarmNodeNotReady
        expr: swarm_node_ready == 0 or swarm_runtime_up == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} is not ready, or its containerd does not answer
          description: Run "swarmctl info" on that node, and read its log.

      # A job is a swarm if it has that name, or if a manager has answered in it.
      - alert: SwarmDaemonDown
        expr: up == 0 and on (job) (up{job="swarm"} or last_over_time(swarm_raft_has_leader[7d]))
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}
          description: Run "systemctl status swarmd" on that node.

      - alert: SwarmNodeDiskAlmostFull
        expr: swarm_node_condition{condition=~"low_disk_space|low_inodes"} == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.node }} is almost full ({{ $labels.condition }})
          description: Run "swarmctl info" on that node, and free space or enlarge the disk.

      - alert: SwarmNodeDiskFillsUp
        expr: >-
          predict_linear(swarm_node_disk_free_bytes[6h], 86400) < 0
          and swarm_node_disk_free_bytes < 0.3 * swarm_node_disk_size_bytes
          and swarm_node_disk_free_bytes offset 1h
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.node }} will be full within a day
          description: Find the volume or log that grows, or enlarge the disk.

      - alert: SwarmNodeDiskFails
        expr: swarm_node_condition{condition=~"disk_stalled|disk_errors"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Node {{ $labels.node }} cannot write to its disk ({{ $labels.condition }})
          description: Run "swarmctl status" for the remedy.

      # Prometheus drops the series of a dead target, so the next rule needs a live manager.
      - alert: SwarmHasNoManager
        expr: count by (job) (last_over_time(swarm_raft_has_leader[7d])) unless on (job) swarm_raft_has_leader
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No manager answers, so failed tasks are not replaced
          description: Start swarmd on the managers.

      - alert: SwarmHasNoLeader
        expr: max by (job) (swarm_raft_has_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The swarm has no leader, so failed tasks are not replaced
          description: Bring more than half of the managers back.

      - alert: SwarmManagerUnreachable
        expr: max by (job, member) (swarm_raft_member_reachable) == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The leader cannot reach manager {{ $labels.member }}
          description: Repair or replace it before another manager fails.

      - alert: SwarmNetworkAlmostFull
        expr: min by (job, network, subnet) (swarm_network_free_addresses / swarm_network_used_addresses) < 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Subnet {{ $labels.subnet }} of {{ $labels.network }} is almost full
          description: New tasks need addresses. Move services to a larger network.

      - alert: SwarmCertificateExpiresSoon
        expr: (swarm_certificate_expiry_time_seconds - time()) / 86400 < 7
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The {{ $labels.certificate }} certificate on {{ $labels.node }} expires in {{ humanize $value }} days
          description: Run "swarmctl info" on that node. Replace a root with "swarmctl swarm ca --rotate".

      - alert: SwarmDnsQueriesFail
        expr: rate(swarm_dns_queries_total{result="failed"}[5m]) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: DNS queries fail on {{ $labels.node }}
          description: Check the name servers in its /etc/resolv.conf.

      - alert: SwarmRouteCertificateFails
        expr: max by (host) (swarm_route_certificate_failing) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The swarm cannot get a certificate for {{ $labels.host }}
          description: Run "swarmctl route ls" to see why.

      # Some certificates last only a day. A renewal is due while at least a quarter of the lifetime is left.
      - alert: SwarmRouteCertificateExpiresSoon
        expr: >-
          (max by (job, host) (swarm_route_certificate_expiry_timestamp_seconds) - time()) / 86400 < 7 > 0
          unless max by (job, host) (
            (swarm_route_certificate_expiry_timestamp_seconds - time())
            / (swarm_route_certificate_expiry_timestamp_seconds - swarm_route_certificate_start_timestamp_seconds)
          ) > 0.2
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The certificate of {{ $labels.host }} expires in {{ humanize $value }} days
          description: Run "swarmctl status" for the remedy.

      - alert: SwarmRouteCertificateExpired
        expr: max by (job, host) (swarm_route_certificate_expiry_timestamp_seconds) <= time()
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The certificate of {{ $labels.host }} has expired
          description: Run "swarmctl status" for the remedy.

      # The problems that no other rule covers.
      - alert: SwarmHasProblem
        expr: >-
          max by (job, kind, name, code) (swarm_problem{
            code!~"no_leader|node_down|node_disconnected|manager_unreachable|.*certificate.*|.*disk.*|low_inodes",
            code!~"replicas_missing|tasks_failing|job_failed|network_nearly_full"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.name }} has the problem {{ $labels.code }}
          description: Run "swarmctl status" for its cause and remedy.
