# Two fronts behind one port, three nodes and PostgreSQL on one machine.
# `.env` has ARIES_CLUSTER_KEY and PGPASSWORD.
# See docs/reference/containers.md.
x-member: &member
  build: .
  image: aries-project
  restart: unless-stopped
  environment:
    ARIES_CONFIG: /app/compose/aries.yaml
    ARIES_CLUSTER_KEY: ${ARIES_CLUSTER_KEY:?create one with "openssl rand -base64 32"}
    PGPASSWORD: ${PGPASSWORD:?create one with "openssl rand -hex 16"}
  # The folder and not its files: editors replace a file, and a mounted file would stay the old one.
  # Large databases of workers are in /tmp, so it is a volume and not in memory.
  volumes: ["./compose:/app/compose:ro", "data:/data", /tmp]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits: { nofile: 524288 }
  # A front finishes its requests (`finishTimeoutMs`, 5 min).
  stop_grace_period: 345s
  # For `docker compose up --wait`, which then fails at a node whose workers or tasks do not load.
  healthcheck:
    test:
      [
        CMD,
        node,
        -e,
        "fetch('http://127.0.0.1:7300/readyz?code').then((r) => process.exit(r.ok ? 0 : 1), () => process.exit(1))",
      ]
    interval: 5s
    timeout: 5s
    start_period: 30s

x-node: &node
  <<: *member
  # A node moves its workers. It may wait twice for responses, and once for applications (`stopTimeoutMs`, 30 s).
  stop_grace_period: 675s
  depends_on: { db: { condition: service_healthy } }

services:
  # A published port closes with its container. So the port belongs to a container that a release does not replace.
  entry:
    <<: *member
    command: [front, --supervise]
    environment: { ARIES_CONFIG: /app/compose/entry/aries.yaml }
    ports: ["8080:8080"]
    depends_on: [f1, f2]
  f1: { <<: *member, command: [front, --id, f1, --supervise] }
  f2: { <<: *member, command: [front, --id, f2, --supervise] }
  n1: { <<: *node, command: [node, --id, n1] }
  n2: { <<: *node, command: [node, --id, n2] }
  n3: { <<: *node, command: [node, --id, n3] }

  db:
    image: postgres:17
    restart: unless-stopped
    environment:
      POSTGRES_USER: aries
      POSTGRES_PASSWORD: ${PGPASSWORD}
    volumes: ["db:/var/lib/postgresql/data"]
    shm_size: 128mb
    stop_grace_period: 60s
    healthcheck:
      # By TCP: during its first start, the server listens only at a Unix socket.
      test: [CMD, pg_isready, --host=127.0.0.1, --username=aries]
      interval: 2s
      start_period: 60s

volumes:
  data:
  db:
