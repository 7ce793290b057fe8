# A development cluster for macOS and Windows, where the server does not run natively:
#
#   docker compose --file deploy/compose/compose.yaml up --build --detach
#
# This file is validated with `docker-compose config`, but has not run in a container.
name: pycluster
services:
  pycluster:
    build:
      context: ../..
      dockerfile: deploy/compose/Dockerfile
    command: --nodes 6 --replicas 1 --cache 1gb --redis-port 6379 --cache-port 6380 --protected-mode no
    # Published ports count as another machine, so protected mode is off. Publish them only on loopback, or set a password.
    ports:
      - "127.0.0.1:6379:6379"
      - "127.0.0.1:6380:6380"
    volumes:
      - data:/data
    # The nodes save their data before they exit.
    stop_grace_period: 10m
volumes:
  data:
