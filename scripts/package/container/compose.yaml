# Three servers and an ECS of three nodes, for trying a cluster on one machine:
#
#   docker compose up --build --detach
#
# With RINGCASK_ECS_PIN=0,3 in the environment, the new cluster pins these databases.
# Only this machine and these containers reach the ports. So they run with --insecure: without a secret and without users.
name: ringcask

x-common: &common
  image: ringcask
  # Also after a reboot.
  restart: unless-stopped
  # A stop takes seconds: open requests end, and the last writes are synced.
  stop_grace_period: 90s
  healthcheck:
    test: ["CMD", "kvclient", "ping"]
    interval: 10s
    timeout: 15s
    # Opening a large store takes a while.
    start_period: 5m

x-other: &other
  <<: *common
  # The service `ecs` builds the image for all.
  pull_policy: never
  depends_on: [ecs]

# All advertise their names, because a container's address can change when it is restarted.
# The nodes of the ECS have the same --join. They found a cluster only when all are empty, so one that has lost its volume joins the others.
# --zone names the machine, which a container's address does not show. On several machines, give each its own name.
services:
  ecs:
    <<: *common
    build: {context: .}
    command: ["ecs", "--address", "ecs", "--advertise", "ecs:5152", "--join", "ecs:5152,ecs2:5152,ecs3:5152", "--zone", "machine1", "--insecure", "--page-port", "8152", "--page-address", "ecs", "--metrics-port", "9152", "--metrics-address", "ecs"]
    environment: {"RINGCASK_SERVERS": "ecs:5152", "RINGCASK_ECS_PIN": null}
    volumes: ["ecs:/data"]
    ports: ["127.0.0.1:8152:8152", "127.0.0.1:9152:9152"]
  ecs2:
    <<: *other
    command: ["ecs", "--address", "ecs2", "--advertise", "ecs2:5152", "--join", "ecs:5152,ecs2:5152,ecs3:5152", "--zone", "machine1", "--insecure", "--page-port", "8152", "--page-address", "ecs2", "--metrics-port", "9152", "--metrics-address", "ecs2"]
    environment: {"RINGCASK_SERVERS": "ecs2:5152", "RINGCASK_ECS_PIN": null}
    volumes: ["ecs2:/data"]
    ports: ["127.0.0.1:8151:8152", "127.0.0.1:9151:9152"]
  ecs3:
    <<: *other
    command: ["ecs", "--address", "ecs3", "--advertise", "ecs3:5152", "--join", "ecs:5152,ecs2:5152,ecs3:5152", "--zone", "machine1", "--insecure", "--page-port", "8152", "--page-address", "ecs3", "--metrics-port", "9152", "--metrics-address", "ecs3"]
    environment: {"RINGCASK_SERVERS": "ecs3:5152", "RINGCASK_ECS_PIN": null}
    volumes: ["ecs3:/data"]
    ports: ["127.0.0.1:8150:8152", "127.0.0.1:9150:9152"]
  server1:
    <<: *other
    command: ["kvserver", "--address", "server1", "--advertise", "server1:5153", "--bootstrap", "ecs:5152,ecs2:5152,ecs3:5152", "--stay", "--zone", "machine1", "--insecure", "--metrics-port", "9153", "--metrics-address", "server1"]
    environment: {"RINGCASK_SERVERS": "server1:5153"}
    volumes: ["server1:/data"]
    ports: ["127.0.0.1:5153:5153", "127.0.0.1:9153:9153"]
  server2:
    <<: *other
    command: ["kvserver", "--address", "server2", "--advertise", "server2:5153", "--bootstrap", "ecs:5152,ecs2:5152,ecs3:5152", "--stay", "--zone", "machine1", "--insecure", "--metrics-port", "9153", "--metrics-address", "server2"]
    environment: {"RINGCASK_SERVERS": "server2:5153"}
    volumes: ["server2:/data"]
    ports: ["127.0.0.1:5154:5153", "127.0.0.1:9154:9153"]
  server3:
    <<: *other
    command: ["kvserver", "--address", "server3", "--advertise", "server3:5153", "--bootstrap", "ecs:5152,ecs2:5152,ecs3:5152", "--stay", "--zone", "machine1", "--insecure", "--metrics-port", "9153", "--metrics-address", "server3"]
    environment: {"RINGCASK_SERVERS": "server3:5153"}
    volumes: ["server3:/data"]
    ports: ["127.0.0.1:5155:5153", "127.0.0.1:9155:9153"]

volumes:
  ecs:
  ecs2:
  ecs3:
  server1:
  server2:
  server3:
