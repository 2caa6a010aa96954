services:
  db:
    image: postgres:15
    restart: always
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/password
      POSTGRES_INITDB_ARGS: --data-checksums --wal-segsize=1
    secrets: [password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres]
      interval: 2s
      start_period: 60s

  web:
    image: ${IMAGE:-python:3-slim}
    restart: always
    command: [python, /web.py]
    environment: {VERSION: "${VERSION:-0}"}
    secrets: [password]
    volumes: ["./web.py:/web.py:ro"]
    ports: ["8080:8000"]
    healthcheck:
      test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/8000"]
      interval: 2s
      start_period: 20s
    deploy:
      replicas: 2
      update_config: {order: start-first, monitor: 1s, failure_action: rollback}

  tick:
    image: python:3-slim
    command: [bash, -c, date]

volumes:
  data:

secrets:
  password: {external: true}
