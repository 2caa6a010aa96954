services:
  published:
    image: tools:rig
    stop_grace_period: 1s
    ports: ["18150:80"]
    command: [sh, -c, "mkdir /w; echo published >/w/index.html; httpd -h /w; exec rest"]
  web: {image: "tools:rig", stop_grace_period: 1s, extra_hosts: ["host.docker.internal:host-gateway"]}
  on-host:
    image: tools:rig
    stop_grace_period: 1s
    network_mode: host
    command: [sh, -c, "mkdir /w; echo host >/w/index.html; httpd -p 18151 -h /w; exec rest"]
