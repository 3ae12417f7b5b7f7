# A page that counts its visits. The same file works with "docker compose up" and with "swarmctl stack deploy".
services:
  web:
    image: ${NGINX_IMAGE:-nginx:1.29-alpine}
    ports: ["8080:80"]
    volumes: ["./nginx.conf:/etc/nginx/conf.d/default.conf:ro"]
    healthcheck: { test: "wget -qO- http://127.0.0.1/health", interval: 10s, start_period: 1m, start_interval: 1s }
    depends_on:
      app: { condition: service_healthy }
    deploy: &without-downtime
      replicas: 2
      update_config: { order: start-first }

  app:
    build:
      context: app
      args:
        POSTGRES_IMAGE: &postgres ${POSTGRES_IMAGE:-postgres:17-alpine}
        BUSYBOX_IMAGE: ${BUSYBOX_IMAGE:-busybox:1.37-musl}
    environment: &database
      PGHOST: db
      PGUSER: postgres
    secrets: [db-password]
    healthcheck: { test: "wget -qO- http://127.0.0.1:8000/health", interval: 10s, start_period: 1m, start_interval: 1s }
    depends_on:
      migrate: { condition: service_completed_successfully }
    deploy: *without-downtime

  migrate:
    image: *postgres
    command: [sh, -c, "cat /migrations/*.sql | PGPASSWORD=$$(cat /run/secrets/db-password) psql -1 -v ON_ERROR_STOP=1 -f -"]
    environment: *database
    secrets: [db-password]
    volumes: ["./migrations:/migrations:ro"]
    depends_on:
      db: { condition: service_healthy }

  db:
    image: *postgres
    restart: always
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db-password
    secrets: [db-password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: { test: "pg_isready -h 127.0.0.1", interval: 10s, start_period: 5m, start_interval: 1s }

volumes:
  data:

secrets:
  db-password:
    environment: DB_PASSWORD
