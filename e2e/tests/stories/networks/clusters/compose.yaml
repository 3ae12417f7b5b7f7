x-member: &member
  image: ${IMAGE}
  deploy:
    replicas: 3
    placement:
      max_replicas_per_node: 1
    restart_policy:
      delay: 1s
    update_config:
      monitor: 2s

services:
  etcd:
    <<: *member
    hostname: "etcd-{{.Task.Slot}}"
    command:
      - sh
      - -c
      - >-
        exec etcd --name $$(hostname) --data-dir /data/etcd
        --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$$(hostname):2380
        --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$$(hostname):2379
        --initial-cluster etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
    volumes:
      - etcd:/data

  redis:
    <<: *member
    hostname: "redis-{{.Task.Slot}}"
    command: redis-server --dir /data --cluster-enabled yes --appendonly yes --appendfsync always --protected-mode no
    volumes:
      - redis:/data

  nats:
    <<: *member
    command: nats-server --cluster_name c --cluster nats://0.0.0.0:6222 --routes nats://nats:6222 --connect_retries 1000

  client:
    image: ${IMAGE}
    command: sleep 100000
    init: true
    deploy:
      placement:
        constraints: [node.hostname == h1]

volumes:
  etcd:
    name: "etcd-{{.Task.Slot}}"
  redis:
    name: "redis-{{.Task.Slot}}"

networks:
  default:
    ipam:
      config:
        - subnet: 10.0.9.0/24
