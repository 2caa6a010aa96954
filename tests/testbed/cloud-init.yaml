#cloud-config
# Prepares a Debian 12 host for the soak and the benchmark, which bring their own programs.
package_update: true
packages:
  - apparmor
  - containernetworking-plugins
  - curl
  - docker.io
  - iptables
  - minisign
  - nftables
  - openssl
  - procps
  - strace
# The soak compares the times that nodes announce with its own clock.
ntp:
  enabled: true
