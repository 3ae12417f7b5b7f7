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
