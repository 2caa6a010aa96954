# shellcheck shell=sh
# The steps that `jaco` runs on a host, as root. Each can be repeated, and prints its results as `jaco.KEY=VALUE`.

PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/bin
# A context of root could lead to another cluster.
export PATH LC_ALL=C NO_COLOR=1 DEBIAN_FRONTEND=noninteractive XDG_CONFIG_HOME=/nonexistent
unset JACO_SERVER JACO_CONTEXT
umask 022
config=/etc/jaco/jacod.yaml
# The checksum of the package whose installation has completed.
stamp=/etc/jaco/installed-package
# The secrets of a new cluster stay in memory until the client has them.
secrets=/run/jaco-init.json

has() { command -v "$1" >/dev/null 2>&1; }
report() { printf '\njaco.%s=%s\n' "$1" "$(printf %s "$2" | tr '\n' ' ')"; }
fail() { printf '%s\n' "$*" >&2; exit 1; }
setting() { sed -n "s/^$1:[ \"']*\([^ \"']*\).*/\1/p" $config 2>/dev/null | tr -d '\r'; }
responds() { jaco cluster status >/dev/null 2>&1; }

# Waits for a step that has outlived its connection.
lock() { exec 9>/run/jaco-setup.lock && flock 9; }

# Runs a command to its end even if the connection is lost, and shows its output only if it fails.
run() { output=$("$@" 2>&1 </dev/null 9>&-) || fail "$output"; }

manager() {
    if [ -d /run/systemd/system ]; then echo systemd; elif [ -e /run/openrc/softlevel ]; then echo openrc; fi
}

installed_format() {
    if ! has jacod; then return
    elif [ "$(command -v jacod)" = /usr/local/bin/jacod ]; then echo tar.gz
    else native_format
    fi
}

native_format() {
    if has apt-get; then echo deb; elif has dnf || has zypper; then echo rpm; elif has apk; then echo apk; fi
}

firewall() {
    if firewall-cmd --state >/dev/null 2>&1; then echo firewalld
    elif ufw status 2>/dev/null | grep -q 'Status: active'; then echo ufw
    fi
}

# Prints the version and the data directory of the engine. The version is empty unless it responds.
describe_engine() {
    engine=$(setting engine_socket)
    engine=${engine:-/var/run/docker.sock}
    timeout 30 docker -H "unix://${engine#unix://}" info --format '{{.ServerVersion}} {{.DockerRootDir}}' 2>/dev/null
}

# Prints the data directory that an engine will have when it starts.
planned_data_root() {
    root=$(sed -n 's/.*"data-root" *: *"\([^"]*\)".*/\1/p' /etc/docker/daemon.json 2>/dev/null)
    readlink -f "${root:-/var/lib/docker}" || echo "$root"
}

# Needs no privileges. Leaves out the bridges of containers, which other nodes may reach only through the mesh,
# and deprecated addresses, such as the floating one.
list_addresses() {
    report addresses "$(ip -o address show scope global 2>/dev/null |
        awk '!/ deprecated / && $2 !~ /^(docker|jaco|veth|virbr|br-[0-9a-f]+$)/ { sub("/.*", "", $4); print $4 }')"
    report advertised "$(setting advertise_addr)"
}

# probe ADDRESS/PORT… reports the TCP ports that accept no connection. Needs no privileges.
probe() {
    has bash && has timeout || return 0
    # A daemon that has just started or joined may need a moment.
    deadline=$(($(date +%s) + 5))
    report unreachable "$(for target; do
        until timeout 3 bash -c ": <>/dev/tcp/$target" 2>/dev/null; do
            [ "$(date +%s)" -lt $deadline ] || { echo "$target" && break; }
            sleep 0.5
        done &
    done)"
}

# inspect [ADDRESS OF A NODE]
inspect() {
    lock 2>/dev/null
    report system "$(uname -s)"
    report kernel "$(uname -r)"
    report architecture "$(uname -m)"
    report native "$(native_format)"
    report installed "$(installed_format)"
    report manager "$(manager)"
    report firewall "$(firewall)"
    report distribution "$(for key in ID ID_LIKE; do sed -n "s/^$key=//p" /etc/os-release 2>/dev/null; done | tr -d "\"'")"
    report glibc "$(getconf GNU_LIBC_VERSION 2>/dev/null | cut -d' ' -f2)"
    if ldd --version 2>&1 | grep -q '^musl'; then report musl yes; fi
    report docker "$(command -v docker)"
    if docker --version 2>/dev/null | grep -qi podman; then report podman yes; fi
    report engine "$(describe_engine)"
    report data_root "$(planned_data_root)"
    report writable "$(systemctl show --property=ReadWritePaths --value jaco 2>/dev/null)"
    list_addresses
    report tcp "$(awk '$4 == "0A" { print $2 }' /proc/net/tcp /proc/net/tcp6 2>/dev/null)"
    report udp "$(awk '$4 == "07" { print $2 }' /proc/net/udp /proc/net/udp6 2>/dev/null)"
    report configured "$(sed -n 's/^\([a-z_]*\):.*/\1/p' $config 2>/dev/null)"
    report source "$(ip route get "${1:-}" 2>/dev/null | sed -n 's/.* src \([^ ]*\).*/\1/p')"
    report package "$(grep -F " $(jacod --version 2>&1)" $stamp 2>/dev/null | cut -d' ' -f1)"
    data=$(setting data_dir)
    if [ -e "${data:-/var/lib/jaco}/node/member.json" ]; then report member yes; fi
    if [ -s $secrets ]; then report unclaimed yes; fi
    report status "$(jaco cluster status -o json 2>/dev/null)"
    report time "$(date +%s)"
}

# A new server often runs apt by itself, and `apt-get update` does not wait for that. After other failures, such as one
# broken repository, the installation may still succeed.
update_apt() {
    deadline=$(($(date +%s) + 300))
    while apt-get update 2>&1 </dev/null 9>&- | grep 'Could not get lock' >/dev/null && [ "$(date +%s)" -lt $deadline ]; do
        sleep 2
    done
}

# install_docker PACKAGE_MANAGER PACKAGE
install_docker() {
    lock
    manager=$1
    shift
    # Debian 13 and Fedora 41 have moved the program `docker` to a package of its own.
    case $manager in
    apt-get)
        update_apt
        if apt-cache show docker-cli 2>/dev/null | grep -q '^Package:'; then set -- "$@" docker-cli; fi
        # Docker needs some of the recommended packages, such as apparmor, and some images leave them out by default.
        run apt-get install --yes --no-remove --install-recommends \
            -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold "$@"
        ;;
    dnf | yum)
        if "$manager" -q list docker-cli >/dev/null 2>&1 </dev/null; then set -- "$@" docker-cli; fi
        run "$manager" install -y "$@"
        ;;
    zypper) run zypper -n install "$@" ;;
    apk) run apk add --update-cache "$@" ;;
    esac
}

start_docker() {
    lock
    case $(manager) in
    systemd) run systemctl enable --now docker ;;
    openrc) run rc-update add docker default && run rc-service docker start ;;
    *) describe_engine | grep -q '^[^ ]' || run service docker start ;;
    esac
    deadline=$(($(date +%s) + 60))
    until describe_engine | grep -q '^[^ ]'; do
        [ "$(date +%s)" -lt $deadline ] || fail "Docker does not respond. $(journalctl -u docker -n 8 -o cat 2>/dev/null)"
        sleep 0.5
    done
}

# install_package FORMAT CHECKSUM, with the package on standard input
install_package() {
    directory=$(mktemp -d /var/tmp/jaco.XXXXXX) || exit 1
    trap 'rm -rf "$directory"' EXIT
    trap 'exit 1' HUP PIPE TERM
    file=$directory/jaco.$1
    cat >"$file" || exit 1
    [ "$(sha256sum <"$file" | cut -d' ' -f1)" = "$2" ] || fail "the package has not arrived completely"
    lock
    daemon=$(daemon_pid)
    case $1 in
    deb)
        if ! has nft || ! has git; then update_apt; fi
        run apt-get install --yes --reinstall --allow-downgrades --no-install-recommends \
            -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold "$file"
        ;;
    rpm)
        if ! has nft || ! has git; then
            if has dnf; then run dnf install -y git-core nftables; else run zypper -n install git-core nftables; fi
        fi
        run rpm --upgrade --force --nosignature "$file"
        ;;
    apk) run apk add --allow-untrusted "$file" ;;
    *)
        has nft || fail "nftables is not installed"
        run tar -xzof "$file" -C "$directory"
        run "$directory"/jaco-*/install.sh
        ;;
    esac
    # Usually the package has restarted it.
    if [ "$daemon" = "$(daemon_pid)" ]; then restart_daemon; fi
    echo "$2 $(jacod --version)" >$stamp
}

daemon_pid() {
    systemctl show --property=MainPID jaco 2>/dev/null || cat /run/jaco.pid 2>/dev/null
}

# Restarts the daemon if it runs.
restart_daemon() {
    responds || return 0
    case $(manager) in
    systemd) run systemctl restart jaco ;;
    openrc) run rc-service jaco restart ;;
    *)
        pid=$(cat /run/jaco.pid 2>/dev/null)
        grep -qx jacod "/proc/$pid/comm" 2>/dev/null || fail "jacod was started by hand: stop it"
        kill "$pid"
        while grep -q . "/proc/$pid/cmdline" 2>/dev/null; do sleep 0.1; done
        spawn_daemon
        ;;
    esac
}

spawn_daemon() {
    if grep -q jacod "/proc/$(cat /run/jaco.pid 2>/dev/null)/cmdline" 2>/dev/null; then return; fi
    setsid jacod </dev/null >>/var/log/jaco.log 2>&1 9>&- &
    echo $! >/run/jaco.pid
}

# write_setting KEY VALUE
write_setting() {
    lock
    { grep -v "^$1:" $config; echo "$1: \"$2\""; } >$config.new
    run jacod --config $config.new --check-config
    cat $config.new >$config && rm $config.new
}

# configure KEY VALUE
configure() {
    [ "$(setting "$1")" != "$2" ] || return 0
    write_setting "$1" "$2" && restart_daemon
}

# open_firewall PORT/PROTOCOL…
open_firewall() {
    if [ "$(firewall)" = ufw ]; then
        for port; do run ufw allow "$port"; done
    else
        for port; do set -- "$@" "--add-port=$port" && shift; done
        run firewall-cmd "$@"
        run firewall-cmd --permanent "$@"
    fi
}

start_daemon() {
    lock
    case $(manager) in
    systemd) run systemctl enable --now --no-block jaco ;;
    openrc) run rc-update add jaco default && run rc-service jaco start ;;
    *) responds || spawn_daemon ;;
    esac
    deadline=$(($(date +%s) + 60))
    until status=$(jaco cluster status -o json 2>/dev/null); do
        [ "$(date +%s)" -lt $deadline ] || fail "$(tail -n 5 /var/log/jaco.log 2>/dev/null || journalctl -u jaco -n 8 -o cat)"
        sleep 0.2
    done
    report status "$status"
}

restart_member() { lock && restart_daemon && start_daemon; }

# init_cluster TOKEN_NAME
init_cluster() {
    lock
    umask 077
    if ! [ -s $secrets ] || ! jaco cluster status -o json | grep -q '"initialized": *true'; then
        output=$(jaco cluster init --name="$1" --no-systemd-enable -o json 2>&1 >$secrets) || fail "$output"
    fi
    report secrets "$(cat $secrets)"
}

forget_secrets() { rm -f $secrets; }

# join_cluster PEER TOKEN. The client waits until the node is ready.
join_cluster() {
    lock
    output=$(JACO_JOIN_TOKEN=$2 jaco node join --peer="$1" --no-systemd-enable --timeout 1s 2>&1) ||
        jaco cluster status -o json | grep -q '"initialized": *true' || fail "$output"
}
