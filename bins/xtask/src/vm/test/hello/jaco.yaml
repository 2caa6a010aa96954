deployment: hello
services:
  - { name: store, placement: hosts, hosts: [node-a] }
routes:
  - { domain: hello.localhost, service: app, port: 8080, tls: "off" }
