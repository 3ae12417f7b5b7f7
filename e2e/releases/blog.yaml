services:
  app:
    image: 192.168.77.1:5000/web
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1s}}
