# Has every key of jaco.yaml, each with a value that is not its default.
deployment: shop
environment: shop.env
acme: "off"
acme_email: ops@shop.example
routes_from_labels: traefik
maintenance_page: page.html
error_pages: {default: page.html}
previews: {domain: preview.example, tls: "*.preview.example", limit: 3}
failover: {after: 3m, max_loss: 30m}
safety_point: true
updates: {schedule: 0 5 * * *, timezone: Europe/Berlin, min_age: 3d, except: [db], include: [store]}
services:
  - name: web
    replicas: 2
    placement: hosts
    hosts: [a, b]
    constraints: [node.labels.disk == ssd]
    networks: [front]
    watch_requests: false
  - name: job
    schedule:
      cron: 0 3 * * *
      timezone: Europe/Berlin
      concurrency: replace
      history: {succeeded: 7, failed: 8}
      starting_deadline: 17m
routes:
  - domain: shop.example
    path: /api
    service: web
    port: 8080
    tls: auto
    protocol: h2c
    strip_path: true
    headers:
      request: {set: {X-Tenant: shop}, remove: [X-Debug]}
      response: {set: {Cache-Control: no-store}, remove: [Server]}
    timeout: 30s
    max_body: 10m
    sticky: cookie
    basic_auth: {ann: s3cret}
    forward_password: true
    auth:
      service: sso/authelia
      port: 9091
      path: /verify
      copy_headers: [Remote-User]
      except: [/api/health]
      login_url: https://sso.example/?rd={url}
    cors:
      origins: ["https://app.example"]
      methods: [PUT]
      headers: [Content-Type]
      expose_headers: [ETag]
      credentials: true
      max_age: 10m
    allow_preflight: true
    rate_limit: {requests: 10, per: 2s, burst: 20}
    allow: [10.0.0.0/8]
    deny: [10.1.0.0/16]
    compress: true
    check: {path: /api/health, status: 204, interval: 1m}
  - domain: old.shop.example
    path: /start
    exact_path: true
    literal_path: true
    service: web
    port: 8080
    redirect_to: {url: "https://shop.example", permanent: true, keep_path: false}
  - {domain: own.shop.example, service: web, port: 8443, http_port: 8081, tls: passthrough}
volumes:
  data:
    copy: 1m
    max_pause: 9s
    before: {command: sync, service: db, user: root}
    after: {command: sync, service: db, user: root}
    backup:
      schedule: 0 4 * * *
      timezone: Europe/Berlin
      keep: {last: 1, hourly: 2, daily: 3, weekly: 4, monthly: 5, yearly: 6}
      dump: {command: dump, service: db, user: root}
      load: {command: load, service: admin, user: root}
    failover: {after: 4m, max_loss: 20m}
  files: {consistency: stop, safety_point: false}
  cache: {disposable: true}
