# Three controllers and three brokers, each in a container of its own. Build the image first:
#   deploy/image/build.sh
#   deploy/compose/certs.sh
#   docker compose -f deploy/compose/compose.yaml up --detach --wait
# `--wait` ends once every node says that it serves (`ottla server health`, the image's health check).
# Clients on this machine reach the brokers at 127.0.0.1:19094, :19095 and :19096:
#   export OTTLA_CLIENT_CONFIG=deploy/compose/certs/admin/client.toml
#   ottla cluster health
# To try a failure: docker compose -f deploy/compose/compose.yaml kill broker-5
# `down` stops all nodes at once. Each broker then waits 3 s for the controllers, logs a warning, and
# closes its logs cleanly.

x-node: &node
  image: ottla:latest
  restart: on-failure
  stop_grace_period: 60s

services:
  controller-1:
    <<: *node
    hostname: controller-1
    volumes:
      - ./controller-1.toml:/etc/ottla/ottla.toml:ro
      - ./certs/node-1:/etc/ottla/certs:ro
      - controller-1:/var/lib/ottla
  controller-2:
    <<: *node
    hostname: controller-2
    volumes:
      - ./controller-2.toml:/etc/ottla/ottla.toml:ro
      - ./certs/node-2:/etc/ottla/certs:ro
      - controller-2:/var/lib/ottla
  controller-3:
    <<: *node
    hostname: controller-3
    volumes:
      - ./controller-3.toml:/etc/ottla/ottla.toml:ro
      - ./certs/node-3:/etc/ottla/certs:ro
      - controller-3:/var/lib/ottla
  broker-4:
    <<: *node
    hostname: broker-4
    volumes:
      - ./broker-4.toml:/etc/ottla/ottla.toml:ro
      - ./certs/node-4:/etc/ottla/certs:ro
      - broker-4:/var/lib/ottla
      - objects:/var/lib/ottla-objects
    ports:
      - "127.0.0.1:19094:19094"
  broker-5:
    <<: *node
    hostname: broker-5
    volumes:
      - ./broker-5.toml:/etc/ottla/ottla.toml:ro
      - ./certs/node-5:/etc/ottla/certs:ro
      - broker-5:/var/lib/ottla
      - objects:/var/lib/ottla-objects
    ports:
      - "127.0.0.1:19095:19095"
  broker-6:
    <<: *node
    hostname: broker-6
    volumes:
      - ./broker-6.toml:/etc/ottla/ottla.toml:ro
      - ./certs/node-6:/etc/ottla/certs:ro
      - broker-6:/var/lib/ottla
      - objects:/var/lib/ottla-objects
    ports:
      - "127.0.0.1:19096:19096"

volumes:
  controller-1:
  controller-2:
  controller-3:
  broker-4:
  broker-5:
  broker-6:
  objects:
