deployment: ledger
routes:
  - {domain: ledger.test, service: web, port: 8000, tls: off}
services:
  - {name: tick, schedule: "* * * * *"}
volumes:
  data:
    failover: {after: 20s, max_loss: 90s}
