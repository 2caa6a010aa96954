# Opens a copy or a backup of the ledger's database beside it.
name: rescue
services:
  db:
    image: postgres:15
    restart: always
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, -U, postgres]
      interval: 1s
      start_period: 60s
volumes:
  data:
