x-logging: {options: {max-file: "2"}}
services:
  web:
    build: {target: dev}
    cap_add: [KILL, CHOWN]
    command: [serve]
    configs: [{source: site, target: /site, mode: 0400}]
    depends_on: [db]
    dns: [192.0.2.2]
    entrypoint: null
    environment: {B: changed, C: , D: 4}
    extra_hosts: {a: 192.0.2.2, b: 192.0.2.1}
    healthcheck: {test: b}
    labels: [b=changed, c]
    logging: {options: {max-file: "3"}}
    networks: [default, back]
    ports: ["80:80/udp", {target: 443, published: "443", name: tls}]
    secrets: [{source: key, uid: "1"}]
    ulimits: {nofile: 3}
    volumes: ["./other:/a:ro", "./c:/c"]
  db:
    environment: {DROPPED: !reset null}
    logging: {driver: local}
    ports: !reset []
    user: !reset
    volumes: !override ["./new:/new"]
  gone: !reset
networks:
  back:
  default:
    ipam:
      config: [{subnet: 10.1.0.0/24, ip_range: 10.1.0.128/25}]
---
services:
  db:
    hostname: second-document
