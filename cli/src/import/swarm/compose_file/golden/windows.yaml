name: windows
services:
  windows:
    deploy:
      endpoint_mode: vip
      replicas: 0
      restart_policy:
        condition: any
    image: >-
      192.168.77.1:5000/web:latest@sha256:79131461e3aa6b70a6b204869e2f1d26113e912ccf7a65886f8f2497d4b96224
    init: false
    network_mode: bridge
    volumes:
    - bind:
        propagation: rprivate
      source: /dev
      target: /in
      type: bind
