version: "2.4"
services:
  web:
    image: registry.example.com/shop
    links: [db]
    volumes_from: [db]
    cpus: 0.5
    mem_limit: 268435456
    networks: [default, proxy]
  db:
    image: registry.example.com/db
    volumes: ["data:/data"]
networks:
  proxy:
    external:
      name: shared-proxy
volumes:
  data:
    external:
      name: old-data
