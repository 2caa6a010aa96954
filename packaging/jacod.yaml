# Settings of this node. All are optional.
#
# To change one, remove the # in front of its key, and run `systemctl restart jaco`. `jacod --check-config` checks this file.
# /usr/share/doc/jaco/docs/operations/jacod-yaml.md describes these keys and all others.

# Name of the node in its cluster. By default, the first label of the host name.
#node_name: node-a

# IP address at which other hosts reach this one. By default, a private address, or else a public one.
#advertise_addr: 203.0.113.10

# Addresses for clients of your applications. An empty text, "", closes the port.
#http_addr: "[::]:80"
#https_addr: "[::]:443"

# Load balancers and other proxies in front of this node.
#trusted_proxies: [10.0.0.5, 10.1.0.0/16]

# Address to which the certificate authority may write.
#acme_email: ops@example.com

# DNS servers for names outside of the cluster. By default, those of the host.
#dns: { forwarders: [9.9.9.9, 149.112.112.112] }

# Most disk space for the logs of a container.
#container_log_limit: 30m

# Disk space for the logs of removed containers.
#log_archive_size: 100m

# Serves the web dashboard over HTTPS. Off by default.
#dashboard_addr: 0.0.0.0:7443

# Metrics and health checks: plain HTTP without a password.
#metrics_addr: 127.0.0.1:9100

# error, warn, info, debug or trace. `systemctl reload jaco` is enough for this one.
#log_level: info

# Log each request to a route.
#access_log: true
