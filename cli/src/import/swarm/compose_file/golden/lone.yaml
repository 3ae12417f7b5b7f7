name: lone
networks:
  shared:
    external: true
    name: shared
services:
  lone:
    deploy:
      endpoint_mode: vip
      replicas: 0
      restart_policy:
        condition: any
    dns_opt:
    - ndots:2
    group_add:
    - audio
    image: >-
      192.168.77.1:5000/web:latest@sha256:79131461e3aa6b70a6b204869e2f1d26113e912ccf7a65886f8f2497d4b96224
    init: false
    networks:
      shared: {}
    volumes:
    - source: archive
      target: /archive
      type: volume
    - target: /cache
      type: volume
volumes:
  archive:
    external: true
    name: archive
