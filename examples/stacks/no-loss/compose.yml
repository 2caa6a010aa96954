# PostgreSQL that loses no committed transaction when its host dies. See README.md.
services:
  db:
    image: postgres:15
    restart: always
    entrypoint: [bash, /start-db.sh]
    environment:
      POSTGRES_USER: bank
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD}
      # The number of nodes that run a receiver.
      RECEIVERS: 3
      # A restore replays the log up to this time, or else to its end.
      RECOVER_TO: ${RECOVER_TO:-}
    volumes:
      - data:/var/lib/postgresql/data
      - ./start-db.sh:/start-db.sh:ro
      - ./fetch-wal.sh:/fetch-wal.sh:ro
      - ./init-db.sh:/docker-entrypoint-initdb.d/zz-replication.sh:ro
    networks: [default, wal]
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, bank]
      interval: 2s
      start_period: 30m

  # Stores the write-ahead log on each node. A commit waits until two nodes have it.
  receiver:
    image: postgres:15
    restart: always
    entrypoint: [bash, /receive-wal.sh]
    stop_signal: SIGKILL
    environment:
      PGHOST: db
      PGUSER: bank
      PGPASSWORD: ${POSTGRES_PASSWORD}
      # It must reach back to your oldest backup.
      KEEP_DAYS: 8
    volumes:
      - wal:/var/lib/postgresql/data
      - ./receive-wal.sh:/receive-wal.sh:ro
    networks: [wal]

  # Lets the database read each node's log during a recovery.
  archive:
    image: python:3-slim
    restart: always
    command: [python, -m, http.server, --directory, /wal, "80"]
    stop_signal: SIGKILL
    volumes:
      - wal:/wal:ro
    networks: [wal]
    deploy:
      endpoint_mode: dnsrr

networks:
  wal:
    internal: true

volumes:
  data:
  wal:
