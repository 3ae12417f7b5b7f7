x-logging: &logging
  driver: json-file
  options: {max-size: 1m}
x-base: &base
  image: registry.example.com/shop
  logging: *logging
  restart: always
x-strict: &strict
  read_only: true
  restart: "no"
services:
  web:
    <<: [*base, *strict]
    build: ./web
    cap_add: [CHOWN]
    command: serve --verbose
    configs: [site]
    depends_on: {db: {condition: service_healthy, restart: true}}
    dns: 192.0.2.1
    entrypoint: [init]
    environment: [A=1, B=2, C=3]
    extra_hosts: [b=192.0.2.1]
    healthcheck: {test: [CMD, a], retries: 3}
    labels: {a: "1", b: "2"}
    networks: {default: {aliases: [www]}}
    ports: ["80:80", "443:443"]
    secrets: [key]
    ulimits: {nofile: {soft: 1, hard: 2}}
    volumes: ["./a:/a", "./b:/b"]
  db:
    <<: *base
    restart: on-failure
    environment: {KEPT: "1", DROPPED: "2"}
    ports: ["5432:5432"]
    user: postgres
    volumes: ["./data:/data"]
  gone:
    image: registry.example.com/gone
networks:
  default:
    ipam:
      config: [{subnet: 10.1.0.0/24, gateway: 10.1.0.1}]
configs:
  site: {content: one}
secrets:
  key: {file: key}
