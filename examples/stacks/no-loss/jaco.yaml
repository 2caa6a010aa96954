deployment: bank
services:
  - {name: receiver, placement: global}
  - {name: archive, placement: global}
volumes:
  data:
    copy: 1m
    failover: {after: 20s, max_loss: 15m}
  wal:
    backup: off
