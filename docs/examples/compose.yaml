# Runs three nodes that share one drive and keep two copies of all data:
#   docker compose -f docs/examples/compose.yaml up --build
#   docker compose -f docs/examples/compose.yaml exec node1 curl -F 'file=@/etc/hostname' http://localhost:4000/upload
# The host reaches the nodes on localhost, ports 4000 to 4002. Each requires a token of its own:
#   docker compose -f docs/examples/compose.yaml exec node1 dfs token create host --write
# To a node, the host is another machine, so DFS_TLS allows plain HTTP. The ports are published only on the host's loopback.
name: dfs

x-node: &node
  image: dfs
  pull_policy: never
  restart: unless-stopped
  depends_on:
    key:
      condition: service_completed_successfully

services:
  # Creates the drive in node1's store on the first run, and saves its key. Once the key exists, this does nothing,
  # so a node that has lost its volume joins the drive again.
  key:
    image: dfs
    build:
      context: ../..
      dockerfile: docs/examples/Dockerfile
    environment:
      NODE_ID: node1
      REPLICATION_FACTOR: '2'
    command:
      - sh
      - -ec
      - |
        test ! -s /keys/drive.key || exit 0
        test -e /data/keys || dfs create
        dfs key > /keys/drive.key
    volumes: ['node1:/data', 'keys:/keys']

  node1:
    <<: *node
    environment:
      NODE_ID: node1
      NODE_PORT: '4000'
      DFS_DISCOVERY: none
      DFS_TLS: 'off'
      DFS_KEY_FILE: /keys/drive.key
      DFS_PEERS: node2:4000,node3:4000
    ports: ['127.0.0.1:4000:4000']
    volumes: ['node1:/data', 'keys:/keys:ro']

  node2:
    <<: *node
    environment:
      NODE_ID: node2
      NODE_PORT: '4000'
      DFS_DISCOVERY: none
      DFS_TLS: 'off'
      DFS_KEY_FILE: /keys/drive.key
      DFS_PEERS: node1:4000
    ports: ['127.0.0.1:4001:4000']
    volumes: ['node2:/data', 'keys:/keys:ro']

  node3:
    <<: *node
    environment:
      NODE_ID: node3
      NODE_PORT: '4000'
      DFS_DISCOVERY: none
      DFS_TLS: 'off'
      DFS_KEY_FILE: /keys/drive.key
      DFS_PEERS: node1:4000,node2:4000
    ports: ['127.0.0.1:4002:4000']
    volumes: ['node3:/data', 'keys:/keys:ro']

volumes:
  keys:
  node1:
  node2:
  node3:
