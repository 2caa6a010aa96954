#!/bin/sh
# Deletes what JACO has created on this host: containers, networks, firewall rules, data and settings. Volumes, images and
# backups stay. Needs no program of JACO, because packages run it after their files are gone.

# apt runs the scripts of packages without /usr/local/bin and /snap/bin in PATH, and `su` without the sbin directories.
PATH=${PATH:+$PATH:}/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/bin
export PATH

say() {
    echo "jaco: $*"
}

has() {
    command -v "$1" >/dev/null 2>&1
}

# Tells if the daemon runs. One that systemd has not started locks its data.
runs() {
    case $(systemctl is-active jaco.service 2>/dev/null) in
    active | activating | reloading) return 0 ;;
    esac
    [ -e /var/lib/jaco/lock ] && ! flock --nonblock /var/lib/jaco/lock true
}

# Prints a file of another installation of JACO, which uses the same data and containers. Fails if there is none.
find_other_installation() {
    here=$(cd "$(dirname "$0")" && pwd)
    case $here in
    */lib/jaco) own=${here%/lib/jaco}/bin/jacod ;;
    # dpkg runs this text after it has removed the package's jacod.
    *) own= ;;
    esac
    IFS=:
    for directory in $PATH; do
        # shellcheck disable=SC3013
        if [ -x "$directory/jacod" ] && ! [ "$directory/jacod" -ef "$own" ]; then
            echo "$directory/jacod"
            return 0
        fi
    done
    # install.sh writes a unit for every prefix. A copy of this installation's unit starts its own jacod.
    for unit in /etc/systemd/system/jaco.service /etc/systemd/system/jacod.service; do
        if [ -f "$unit" ] && [ ! -L "$unit" ] && ! grep -qF "=${own:-/usr/bin/jacod}" "$unit"; then
            echo "$unit"
            return 0
        fi
    done
    return 1
}

if [ "$(id -u)" -ne 0 ]; then
    say "run it as root"
    exit 1
fi
if other=$(find_other_installation); then
    say "containers and data stay, because $other belongs to another installation that uses them"
    exit 1
fi
if runs; then
    say "the daemon runs, so nothing was deleted: 'sudo systemctl stop jaco' stops it"
    exit 1
fi

# Containers come first: their rules must hold as long as they run. They get their time to stop, for the sake of their
# volumes.
label=label=jaco.cluster_id
deleted='containers and data'
if ! has docker; then
    # The containers of an engine that runs still need their firewall rules and their files.
    if [ -S /run/docker.sock ]; then
        say "the container engine runs, but docker is not in $PATH, so nothing was deleted"
        say "link docker into /usr/local/bin, install JACO again if it is removed, and repeat the purge"
        exit 1
    fi
elif containers=$(docker ps --all --quiet --filter "$label" 2>/dev/null); then
    # Each line is an argument. One that is gone already must not save the others.
    # shellcheck disable=SC2086
    [ -z "$containers" ] || { docker stop $containers; docker rm --force $containers; } >/dev/null
    networks=$(docker network ls --quiet --filter "$label")
    # shellcheck disable=SC2086
    [ -z "$networks" ] || docker network rm $networks >/dev/null
else
    deleted=data
    say "the container engine does not answer. Delete its containers and networks when it runs again:"
    say "  sudo docker rm --force \$(sudo docker ps --all --quiet --filter $label)"
    say "  sudo docker network rm \$(sudo docker network ls --quiet --filter $label)"
fi

if has nft; then
    for family in inet bridge; do
        nft delete table "$family" jaco 2>/dev/null
    done
    for table in jaco_handover jaco_ports jaco_timeouts; do
        nft delete table inet "$table" 2>/dev/null
    done
fi
# The rules that let packets of containers pass other firewalls have our name as their comment.
for program in iptables ip6tables; do
    has "$program-save" || continue
    rules=$("$program-save" | awk '
        /^\*/ { table = $0 }
        /^-A .* --comment jaco -j ACCEPT$/ {
            if (table != open) { if (open) print "COMMIT"; print table; open = table }
            sub(/^-A/, "-D")
            print
        }
        END { if (open) print "COMMIT" }')
    [ -z "$rules" ] || printf '%s\n' "$rules" | "$program-restore" --noflush --wait 5
done
# Bridges that the daemon has created have our name as their alias.
if has ip; then
    ip link delete jaco0 2>/dev/null
    for alias in /sys/class/net/*/ifalias; do
        interface=${alias%/ifalias}
        if [ "$(cat "$alias" 2>/dev/null)" = jaco ]; then ip link delete "${interface##*/}"; fi
    done
fi

for link in multi-user.target.wants/jaco.service jaco.service jacod.service; do
    link=/etc/systemd/system/$link
    if [ -L "$link" ]; then rm -f "$link"; fi
done
rm -rf /var/lib/jaco /run/jaco /etc/jaco
if getent group jaco >/dev/null; then groupdel jaco; fi
if getent passwd jaco-git >/dev/null; then userdel jaco-git; fi
say "$deleted of this host were deleted. Volumes stay: 'docker volume ls' lists them"
exit 0
