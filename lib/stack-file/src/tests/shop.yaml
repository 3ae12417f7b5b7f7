name: shop
services:
  web:
    image: web:1
    entrypoint: [sh, -c]
    command: ["echo $$HOME\nexec server\n"]
    environment: { PASSWORD: hunter2, EMPTY: "", NUMBER: "010", WORD: "no", COLOUR: "\e[31m" }
    labels: { note: "a: b # c" }
    working_dir: /srv
    user: "33:33"
    group_add: [audio]
    init: false
    tty: true
    stdin_open: true
    stop_signal: SIGQUIT
    stop_grace_period: 1m30s
    healthcheck: { test: curl localhost, interval: 1500ms, timeout: 1s, retries: 2, start_period: 3s }
    hostname: front
    extra_hosts: ["mail=192.0.2.1"]
    dns: [192.0.2.53]
    dns_search: [example.com]
    read_only: true
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    security_opt: [no-new-privileges, seccomp=unconfined, "label=type:web_t"]
    sysctls: { net.core.somaxconn: 1024 }
    ulimits: { nofile: { soft: 1024, hard: 2048 } }
    oom_score_adj: 100
    memswap_limit: 256M
    mem_swappiness: 0
    platform: linux/arm64
    logging: { driver: splunk, options: { splunk-token: hunter2 } }
    networks: { front: { aliases: [www], ipv4_address: 10.9.0.9 }, proxy: }
    ports: [{ target: 53, published: 5353, protocol: udp, mode: host, x-swarmd: { allow: 192.0.2.0/24 } }]
    secrets: [{ source: key, target: /key, uid: "33", mode: "0400" }]
    depends_on:
      db: { condition: service_healthy, restart: true }
      migrate: { condition: service_completed_successfully }
    deploy:
      labels: { team: shop }
      endpoint_mode: dnsrr
      update_config: { parallelism: 0, order: start-first, max_failure_ratio: 0.1 }
      rollback_config: { delay: 2s }
      restart_policy: { condition: any, max_attempts: 3, window: 1m }
      placement: { constraints: [node.role==worker], preferences: [spread: node.labels.zone], max_replicas_per_node: 2 }
      resources:
        limits: { cpus: 0.5, memory: 128M, pids: 50 }
        reservations: { memory: 10000001, generic_resources: [discrete_resource_spec: { kind: gpu, value: 1 }] }
    x-swarmd:
      routes: ["shop.example.com:80,sticky,request-header=X-Key:hunter2"]
      replicas: 2..4
      scale-on: cpu=70%
      pinned-secrets: key
  db:
    image: db:1
    privileged: true
    devices: [/dev/fuse]
    tmpfs: /tmp:size=64M
    volumes: ["data:/data", "foreign:/foreign:ro", "share:/share", "/etc/ssl:/ssl:ro,z"]
    deploy: { replicas: 0 }
    x-swarmd: { allow-from: ["web:5432"], allow-egress: [] }
  migrate: { image: web:1, network_mode: host }
networks:
  front: { internal: true, attachable: false, ipam: { config: [subnet: 10.9.0.0/24] }, x-swarmd: { policy: deny } }
  proxy: { external: true }
volumes:
  data:
    x-swarmd: { standby: 1, failover: auto, max-age: 2h, before-copy: "db:flush -p hunter2", rate-limit: 10M }
  foreign: { external: true, name: data }
  share: { driver_opts: { type: cifs, o: password=hunter2, device: //nas/share } }
secrets:
  key: { external: true }
x-swarmd: { checkpoint: true, backup-schedule: 0 3 * * *, backup-keep: daily=7 }
