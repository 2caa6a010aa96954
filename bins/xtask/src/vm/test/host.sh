# shellcheck shell=bash disable=SC2154 # checks.sh sets the shared variables.
# Describes a host, to find out what an installation leaves behind.

# What changes on a host without JACO: the records of the package manager, logs, caches, the data of the container engine
# (volumes are checked on their own), and the state of this test.
changing='^/(dev|proc|run|sys|media|tmp|var/tmp|var/log|var/cache|var/backups|var/lib/(apt|docker|containerd|installation-test))/'
changing+='|^/var/lib/dpkg/(available|diversions-old|status|lock|triggers/)|^/var/lib/systemd/(random-seed|timers/|timesync/)'
changing+='|^/etc/(\.pwd\.lock|(group|gshadow|passwd|shadow|subgid|subuid)-)|^/(etc|var)/\.updated'

# describe_host DIRECTORY: writes a file for each kind of thing.
describe_host() {
  rm -rf "$1"
  mkdir -p "$1"
  find / -xdev \( -type f -printf '%p %u:%g %m %s\n' -o -printf '%p %u:%g %m %l\n' \) |
    grep -Ev "$changing" | sort >"$1/files"
  find /etc -type f -exec sha256sum {} + | awk '{ print $2, $1 }' | grep -Ev "$changing" | sort >"$1/content-of-etc"
  find /run -mindepth 1 -maxdepth 1 -printf '%p %u:%g %m\n' | sort >"$1/run"
  systemctl list-unit-files --no-legend --no-pager | grep -v transient | sort >"$1/units"
  failed_units >"$1/failed-units"
  { ip -o link | awk '{ print $2 }'; ip -o -4 address | awk '{ print $2, $4 }'; } | sort >"$1/interfaces"
  { ip -4 rule; ip -6 rule; ip -4 route show table all; } | sort >"$1/routes"
  # Each rule with its table and chain, because the engine changes their order.
  nft --stateless list ruleset 2>/dev/null | awk '
    /^table/ { table = $2 " " $3; chain = "" }
    /^\t[a-z]+ [^ ]+ [{]$/ { chain = $2 }
    NF > 1 { print table, chain, $0 }' | sort >"$1/firewall"
  # The kernel itself turns off redirects when a WireGuard interface comes up.
  sysctl -a --pattern '^net\.ipv4\.(ip_forward|conf\.(all|default)\.)' 2>/dev/null |
    grep -vF all.send_redirects >"$1/kernel-settings"
  findmnt -rno TARGET,FSTYPE | grep -Ev '^/(var/lib/docker|run/docker|run/credentials|proc/sys/fs)/' | sort >"$1/mounts"
  { docker ps -a --format '{{.Names}}'; docker network ls --format '{{.Name}} {{.Driver}}'; } | sort >"$1/engine"
  # The workers of the kernel belong to no interface, but keep the name of the last one that they have worked for.
  # shellcheck disable=SC2009 # The names are compared, so pgrep's process ids would differ.
  ps -eo comm= | grep jaco | grep -v '^kworker/[0-9u]' >"$1/processes"
}

failed_units() {
  systemctl list-units --failed --plain --no-legend --no-pager
}

# expect_unchanged_host WHAT: compares the host with its description from before the installation.
expect_unchanged_host() {
  describe_host "$state/after"
  echo "    compared: $(cd "$state/before" && wc -l -- * | awk '$2 != "total" { printf "%s%s %s", s, $2, $1; s = ", " }')"
  # The lines with +++ name the file.
  expect "$1" "" "$(diff -r -U0 "$state/before" "$state/after" | grep -Ev '^(diff|---|@@)')"
}

# Prints the running containers with the times of their starts.
containers() {
  docker ps --quiet --no-trunc | xargs -r docker inspect -f '{{.Name}} {{.Id}} {{.State.StartedAt}}' | sort
}

# Prints the volumes with the checksums of their files.
volumes() {
  docker volume ls --quiet | sort
  (cd /var/lib/docker/volumes && find . -path '*/_data/*' -type f -exec sha256sum {} + | sort)
}
