x-base: &base {image: "tools:rig", stop_grace_period: 1s}
services:
  web:
    <<: *base
    command: [sh, -c, "mkdir /w; echo twice >/w/index.html; httpd -h /w; exec rest"]
    ports: ["18970:80", "18970:80", "0:81"]
    volumes: ["${NO_PREFIX}data:/data:U"]
    tmpfs: ["/share:size=10%"]
    healthcheck: {test: [CMD-SHELL, 'echo "$$0" >/checked', word], interval: 1s}
  confined:
    <<: *base
    security_opt: ["seccomp:./profile.json"]
    depends_on: {web: {condition: service_healthy}}
  quoted:
    <<: *base
    command: sh -c 'echo "$$0"; exec rest' "a\.b"
  tool: {image: "tools:${NO_TAG}", profiles: [tools]}
volumes: {data: {}}
networks: {lan: {driver: macvlan, driver_opts: {parent: none0}}}
---
services:
  web: {environment: {FROM: second document}}
