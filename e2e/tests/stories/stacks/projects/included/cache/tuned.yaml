services:
  cache:
    mem_limit: 64m
