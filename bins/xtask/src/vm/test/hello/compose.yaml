services:
  app:
    image: peer:rig
    pull_policy: never
    healthcheck:
      test: ["CMD", "/rig-peer", "healthy"]
      interval: 10s
    configs:
      - { source: greeting, target: /greeting, uid: "1000", gid: "1000", mode: 0400 }
    deploy:
      replicas: 2
  store:
    image: peer:rig
    pull_policy: never
    volumes: ["records:/records"]

configs:
  greeting:
    content: hello

volumes:
  records:
