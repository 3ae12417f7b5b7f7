# Every key of the specification, in its short and long forms.
name: All Keys
x-anything: {list: [1, 1.5, "2", true, null], text: "$$literal ${UNSET:-default}"}
services:
  long:
    x-note: not printed
    image: registry.example.com/shop:1
    annotations: {team: shop}
    attach: false
    blkio_config:
      weight: 300
      weight_device: [{path: /dev/sda, weight: 400}]
      device_read_bps: [{path: /dev/sda, rate: 12mb}]
      device_read_iops: [{path: /dev/sda, rate: 120}]
      device_write_bps: [{path: /dev/sda, rate: "1024k"}]
      device_write_iops: [{path: /dev/sda, rate: 30}]
    build:
      context: ./app/../web/
      dockerfile: prod.Dockerfile
      additional_contexts: {assets: ../assets, base: "docker-image://registry.example.com/base", short: "service:short"}
      args: {VERSION: 2, HOME: , UNSET: }
      cache_from: [registry.example.com/shop:cache]
      cache_to: [type=inline]
      entitlements: [network.host]
      extra_hosts: ["mirror:192.0.2.9"]
      isolation: default
      labels: [built=yes]
      network: host
      no_cache: true
      no_cache_filter: assets
      platforms: [linux/amd64, linux/arm64]
      privileged: true
      provenance: true
      pull: true
      sbom: generator=scanner
      secrets: [token, {source: password, target: db, uid: "1", gid: "2", mode: 0400}]
      shm_size: 1gb
      ssh: [default]
      tags: [registry.example.com/shop:latest]
      target: prod
      ulimits: {nofile: 1024}
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    cgroup: private
    cgroup_parent: shop.slice
    command: [serve, --port, "80"]
    configs: [{source: site, target: /etc/site, mode: "644"}, inline, from-variable]
    cpu_count: 2
    cpu_percent: 50
    cpu_period: 100000
    cpu_quota: "50000"
    cpu_rt_period: 1000
    cpu_rt_runtime: 400
    cpu_shares: 512
    cpuset: 0-1
    credential_spec: {file: spec.json}
    depends_on:
      short: {condition: service_healthy, restart: true}
      remote: {condition: service_completed_successfully, required: false}
    deploy:
      mode: replicated
      replicas: 0
      endpoint_mode: dnsrr
      labels: [tier=front]
      placement:
        constraints: [node.role == worker]
        preferences: [{spread: node.labels.zone}]
        max_replicas_per_node: 1
      resources:
        limits: {cpus: "0.25", memory: 1.5G, pids: 100}
        reservations:
          cpus: 0.1
          memory: 20M
          devices: [{capabilities: [gpu]}, {capabilities: [gpu], driver: nvidia, device_ids: ["0"], options: {a: b}}]
          generic_resources: [{discrete_resource_spec: {kind: ssd, value: 2}}]
      restart_policy: {condition: on-failure, delay: 0s, max_attempts: 0, window: 2m}
      rollback_config: {parallelism: 0, order: stop-first, delay: 0s}
      update_config: {parallelism: 2, delay: 1.5s, failure_action: rollback, monitor: 1d90m, max_failure_ratio: 0.3, order: start-first}
    develop:
      watch:
        - {path: ./src, action: sync+exec, target: /src, ignore: "*.tmp", include: ["*.rs"], initial_sync: true, exec: {command: make}}
        - {path: Cargo.toml, action: rebuild}
    device_cgroup_rules: ["c 1:3 mr"]
    devices: [{source: /dev/fuse, target: /dev/fuse, permissions: rw}]
    dns: [192.0.2.53, ""]
    dns_opt: ["ndots:1"]
    dns_search: [example.com]
    domainname: example.com
    entrypoint: []
    environment: {TEXT: a, NUMBER: 1, DECIMAL: 1.50, LARGE: 1000000.0, OCTAL: 010, FLAG: True, WORD: yes, EMPTY: "", HOME: , UNSET: }
    expose: [3000, 4000-4001/udp]
    external_links: ["other:db"]
    extra_hosts: {one: 192.0.2.1, many: ["[2001:db8::1]", 192.0.2.2]}
    gpus: [{driver: nvidia, count: 2}, {capabilities: [compute]}]
    group_add: [mail, 1000]
    healthcheck: {test: [CMD, "true"], interval: 90s, timeout: 1500us, retries: 0, start_period: 100ms, start_interval: 1h}
    hostname: web
    init: false
    ipc: "service:short"
    isolation: default
    labels: {empty: , number: 1}
    logging: {driver: json-file, options: {max-file: 3, tag: }}
    mac_address: "02:42:ac:11:00:02"
    mem_swappiness: 10
    memswap_limit: -1
    models: {helper: {endpoint_var: URL, model_var: MODEL}}
    networks:
      front:
        aliases: [www]
        driver_opts: {mtu: 1400}
        gw_priority: 1
        interface_name: eth5
        ipv4_address: 10.5.0.5
        ipv6_address: "2001:db8::5"
        link_local_ips: [169.254.0.5]
        mac_address: "02:42:ac:11:00:03"
        priority: 10
      outside:
      default: {}
    oom_kill_disable: true
    oom_score_adj: -500
    pid: host
    platform: linux/amd64
    ports: [{name: web, target: "80", published: 8080, host_ip: 127.0.0.1, protocol: udp, app_protocol: http, mode: host}, {target: 443}]
    post_start: [{command: touch /ready, user: root, privileged: true, working_dir: /, environment: [A=1]}]
    pre_start: [{command: [migrate], per_replica: true}]
    pre_stop: [{command: [drain]}]
    privileged: "on"
    pull_policy: if_not_present
    pull_refresh_after: 1h
    read_only: true
    restart: no
    runtime: runc
    secrets: [{source: password, target: db, uid: "70", gid: "70", mode: 0o440}, {source: token}, vault]
    security_opt: ["no-new-privileges:true"]
    shm_size: 67108864
    stdin_open: true
    stop_grace_period: 0s
    stop_signal: SIGINT
    storage_opt: {size: 1G}
    sysctls: {net.core.somaxconn: 1024}
    tmpfs: [/run, "/tmp:size=1m"]
    tty: false
    ulimits: {nproc: 100, nofile: {soft: 1, hard: 2}}
    use_api_socket: true
    user: "1000:1000"
    userns_mode: host
    uts: host
    volumes:
      - {type: bind, source: conf, target: /conf/, read_only: true, consistency: cached, bind: {create_host_path: false, propagation: rslave, recursive: disabled, selinux: Z}}
      - {type: bind, source: /srv/, target: /srv}
      - {type: volume, source: data, target: /data, volume: {nocopy: true, subpath: a, labels: [a=b]}}
      - {type: tmpfs, target: /cache, tmpfs: {size: 1k, mode: 01777}}
      - {type: image, source: registry.example.com/assets, target: /assets, image: {subpath: www}}
    working_dir: /app
  short:
    build: .
    annotations: [a, b=c]
    command: sh -c 'echo "$$A" \n' "a \"b\"" c\ d $$(e f) ''
    container_name: short
    cpus: 2
    deploy: {}
    devices: [/dev/a, "/dev/b:/dev/c", "/dev/d:/dev/e:r", example.com/gpu=all]
    dns: 192.0.2.53
    dns_search: ""
    entrypoint: ""
    extra_hosts: ["b:192.0.2.1", "a=[::1]", "c:::1", "host.docker.internal:host-gateway"]
    gpus: all
    healthcheck: {test: test -e /ready || exit 1, disable: false}
    mem_limit: 1g
    mem_reservation: 512M
    models: [helper]
    networks: [front]
    pids_limit: -1
    ports: [80, "8-11:8-11/UDP", "100-102:81", "[::1]:1:2", "127.0.0.1::3", "::1:5:6", 22:22, 7000-7001]
    scale: 1
    secrets: [token]
    sysctls: [net.ipv4.tcp_syncookies=0]
    tmpfs: /run
    volumes: [/anonymous, "./a:/a/:ro,z", "~/b:/b:rshared", "../c:/c:cached", "data:/data:nocopy", "bound:/bound:rw", "old:/old", 'C:\data:/windows:ro']
  linked:
    build: {dockerfile_inline: "FROM scratch\n"}
    links: ["long:alias"]
    network_mode: "service:short"
    volumes_from: ["provided:ro", "container:other"]
  remote:
    build: https://example.com/shop.git#main
  provided:
    provider: {type: cloud, options: {size: 1, zones: [a, b]}}
  debug:
    image: registry.example.com/debug
    profiles: [debug]
    networks: [unused]
networks:
  front:
    driver: overlay
    driver_opts: {encrypted: ""}
    attachable: true
    internal: true
    enable_ipv4: true
    enable_ipv6: false
    labels: [a=b]
    ipam:
      driver: default
      options: {a: b}
      config: [{subnet: 10.5.0.0/16, ip_range: 10.5.1.0/24, gateway: 10.5.0.1, aux_addresses: {router: 10.5.0.2}}]
  outside: {external: true}
  unused:
volumes:
  data: {name: shop-data, labels: {a: b}, external: false}
  bound: {driver: local, driver_opts: {type: none, o: bind, device: ./bound}}
  old: {external: true, name: older}
secrets:
  password: {file: ./password.txt, labels: [a=b], template_driver: golang}
  token: {environment: HOME}
  vault: {external: true}
configs:
  site: {file: site.conf, name: site-1}
  inline: {content: "home=$HOME\ncost=$$1\n"}
  from-variable: {environment: HOME}
models:
  helper: {model: example/helper, context_size: 1024, runtime_flags: [--quiet]}
