# Three nodes on one machine, for development: whoever reaches a node has full access.
# Build the image as docs/operate/packages.md describes. Any one of the published ports is enough
# for a client.
x-node: &node
  image: kvd:local
  command: [start, --insecure, "--join=kvd1:7411,kvd2:7411,kvd3:7411"]
  restart: unless-stopped
  # This allows for "drain-timeout", plus 20 s to close the files.
  stop_grace_period: 30s
  # A node sizes its caches for this limit.
  mem_limit: 1g
  # kvcli restore needs /tmp. That is a volume, because a tmpfs would count toward the memory limit.
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  kvd1:
    <<: *node
    environment: {KVD_ADVERTISE: "kvd1:7411"}
    ports: ["127.0.0.1:7411:7411"]
    volumes: ["data1:/data", /tmp]
  kvd2:
    <<: *node
    environment: {KVD_ADVERTISE: "kvd2:7411"}
    ports: ["127.0.0.1:7421:7411"]
    volumes: ["data2:/data", /tmp]
  kvd3:
    <<: *node
    environment: {KVD_ADVERTISE: "kvd3:7411"}
    ports: ["127.0.0.1:7431:7411"]
    volumes: ["data3:/data", /tmp]

volumes:
  data1:
  data2:
  data3:
