services:
  cache:
    image: registry.example.com/cache:$VERSION
    volumes: ["./cache.conf:/cache.conf"]
