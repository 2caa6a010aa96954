services:
  web:
    image: tools:rig
    stop_grace_period: 1s
    ports: ["80:8080", "443:8443"]
    command: [sh, -c, "mkdir /w; echo port 80 >/w/index.html; httpd -p 8080 -h /w; mkdir /s; echo port 443 >/s/index.html; httpd -p 8443 -h /s; exec rest"]
