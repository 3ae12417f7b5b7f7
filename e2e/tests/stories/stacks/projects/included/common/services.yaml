services:
  base:
    build: ../app
    env_file: base.env
    labels: [role=base, shared=$SHARED]
  app:
    extends: base
    ports: ["80:80"]
    volumes: ["./static:/static"]
