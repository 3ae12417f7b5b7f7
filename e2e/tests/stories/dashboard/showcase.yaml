# The stack in the screenshots. All images are the test image under other names.
x-server: &server
  stop_grace_period: 1s
  command:
    - sh
    - -c
    - |
      cache=$$(head -c 24m /dev/zero | tr '\0' x)
      httpd -p 80 -h /www
      for n in $$(seq 9999); do
        echo "GET /products/$$((RANDOM % 900)) 200 $$((RANDOM % 40 + 3))ms"
        [ $$((n % 3)) = 0 ] && echo "POST /cart/items 201 $$((RANDOM % 80 + 20))ms"
        [ $$((n % 11)) = 0 ] && echo "WARN slow query on orders: $$((RANDOM % 400 + 500))ms" >&2
        sleep $$((RANDOM % 3 + 1))
      done

services:
  web:
    <<: *server
    image: $REGISTRY/storefront:2.4.0
    ports: ["8080:80"]
    networks: [front]
    deploy:
      labels: { swarmd.replicas: 2..8, swarmd.scale-on: connections=24, swarmd.routes: "shop.internal:80,sticky,compress,log" }
      resources: { limits: { memory: 128M }, reservations: { cpus: "0.05", memory: 64M } }
  api:
    <<: *server
    image: $REGISTRY/orders-api:1.12.0
    environment: { DATABASE_URL: "postgres://db/shop", LOG_LEVEL: info }
    networks: [front, back]
    secrets: [payment-key]
    configs: [features]
    deploy: { replicas: 3, resources: { reservations: { cpus: "0.25", memory: 256M } } }
  cache: { <<: *server, image: "$REGISTRY/redis:8", networks: [back] }
  db: { <<: *server, image: "$REGISTRY/postgres:18", networks: [back], volumes: ["data:/data"] }
  mailer: { <<: *server, image: "$REGISTRY/mailer:0.9.3", networks: [back] }

networks: { front: {}, back: {} }
volumes: { data: {} }
secrets: { payment-key: { environment: REGISTRY } }
configs: { features: { content: "[checkout]\nexpress = true\ngift_cards = false\n" } }
