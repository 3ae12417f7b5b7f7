configs:
  site:
    content: |
      title=$$Shop
    name: shop_site
name: shop
networks:
  default:
    attachable: true
    driver: overlay
    enable_ipv6: false
    internal: false
    ipam:
      config:
      - gateway: "10.7.0.1"
        subnet: 10.7.0.0/24
    labels:
      team: sales
    name: shop_default
  shared:
    external: true
    name: shared
secrets:
  password:
    external: true
    name: password
services:
  agent:
    deploy:
      endpoint_mode: dnsrr
      mode: global
      placement:
        constraints:
        - engine.labels.zone==a
      restart_policy:
        condition: any
    image: >-
      192.168.77.1:5000/web:latest@sha256:79131461e3aa6b70a6b204869e2f1d26113e912ccf7a65886f8f2497d4b96224
    networks:
      default:
        aliases:
        - agent
    volumes:
    - source: /var/run/docker.sock
      target: /var/run/docker.sock
      type: bind
  db:
    deploy:
      endpoint_mode: dnsrr
      placement:
        constraints:
        - node.hostname==vm
      replicas: 1
      restart_policy:
        condition: any
    image: >-
      192.168.77.1:5000/postgres:1@sha256:8d6028798077cd8d469ddf75003dbd824b7001cb7f682bdf842f1e7087c8e5d0
    networks:
      default:
        aliases:
        - db
    secrets:
    - gid: "0"
      mode: "0444"
      source: password
      target: password
      uid: "0"
    volumes:
    - source: data
      target: /backup
      type: volume
  web:
    cap_add:
    - CAP_NET_ADMIN
    cap_drop:
    - CAP_MKNOD
    command:
    - -f
    configs:
    - gid: "0"
      mode: "0440"
      source: site
      target: /etc/site.conf
      uid: "1000"
    deploy:
      endpoint_mode: vip
      labels:
        team: sales
      placement:
        max_replicas_per_node: 2
        preferences:
        - spread: node.labels.zone
      replicas: 0
      resources:
        limits:
          cpus: 0.5
          memory: "67108864"
          pids: 50
        reservations:
          cpus: 0.1
          memory: "8388608"
      restart_policy:
        condition: on-failure
        delay: 0s
        max_attempts: 3
        window: 2m0s
      rollback_config:
        failure_action: pause
        max_failure_ratio: 0
        monitor: 20s
        order: start-first
        parallelism: 1
      update_config:
        delay: 10s
        failure_action: rollback
        max_failure_ratio: 0.1
        order: stop-first
        parallelism: 0
    dns:
    - "192.168.77.1"
    dns_search:
    - shop.invalid
    entrypoint:
    - httpd
    environment:
      PRICE: 5$$
    extra_hosts:
    - registry=192.168.77.1
    healthcheck:
      interval: 1m30s
      retries: 2
      start_period: 3s
      test:
      - CMD-SHELL
      - "true"
      timeout: 500ms
    hostname: web
    image: >-
      192.168.77.1:5000/web:latest@sha256:79131461e3aa6b70a6b204869e2f1d26113e912ccf7a65886f8f2497d4b96224
    init: false
    labels:
      tier: front
    logging:
      driver: json-file
      options:
        max-size: 1m
    networks:
      default:
        aliases:
        - www
        - web
      shared:
        aliases:
        - web
    ports:
    - mode: ingress
      protocol: udp
      published: "30000"
      target: 53
    - mode: ingress
      protocol: tcp
      published: "8080"
      target: 80
    read_only: true
    stdin_open: true
    stop_grace_period: 0s
    stop_signal: SIGINT
    sysctls:
      net.core.somaxconn: "512"
    tty: true
    ulimits:
      core:
        hard: 0
        soft: 0
      nofile:
        hard: 2048
        soft: 1024
    user: "1000"
    volumes:
    - bind:
        propagation: rslave
      read_only: true
      source: /srv/www
      target: /www
      type: bind
    - source: media
      target: /media
      type: volume
      volume:
        nocopy: true
    - target: /tmp
      tmpfs:
        size: "4096"
      type: tmpfs
    working_dir: /www
volumes:
  data:
    external: false
    name: shop_data
  media:
    driver: local
    driver_opts:
      device: ":/media"
      type: nfs
    external: false
    labels:
      team: sales
    name: shop_media
