services:
  app:
    read_only: ${READ_ONLY:-true}
    deploy:
      replicas: $REPLICAS
