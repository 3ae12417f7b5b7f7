include:
  - db/compose.yaml
  - path: [cache/cache.yaml, cache/tuned.yaml]
    project_directory: common
    env_file: cache/cache.env
services:
  db:
    environment: {ADDED: by the including file}
  web:
    extends: {file: common/services.yaml, service: app}
    depends_on: [db, cache]
    ports: !override ["8080:80"]
    labels: {role: web}
  worker:
    extends: web
    command: work
    ports: !reset []
  replica:
    extends: {service: db}
