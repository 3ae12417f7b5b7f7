services:
  db:
    build: {dockerfile: db.Dockerfile}
    environment: [SHARED, OWN, "BOTH=$SHARED $OWN"]
    volumes: ["./init:/init", "data:/data"]
    secrets: [password]
volumes:
  data:
secrets:
  password: {file: password.txt}
