#!/bin/sh
# Installs JACO from the directory of this script, or a package of it. To upgrade, run the script of another version.
# With DESTDIR, it only writes files, below that directory.
set -eu

# `su` keeps a PATH without the sbin directories, which contain nft and groupadd.
PATH=${PATH:+$PATH:}/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/bin
export PATH
here=$(cd "$(dirname "$0")" && pwd)
root=${DESTDIR:-}
# An installation has a copy of this script, which removes it.
case $here in
*/lib/jaco) prefix=${here%/lib/jaco} ;;
*) prefix=/usr/local ;;
esac
# The shipped units have this text. Earlier instructions installed others by hand.
mark='an upgrade replaces this file'

usage() {
    cat <<'EOF'
Usage: install.sh [--prefix DIR]               installs or upgrades; by default in /usr/local
       install.sh FILE                         installs a .deb or .rpm package
       install.sh [--prefix DIR] --uninstall   removes the programs; containers and data stay
       install.sh [--prefix DIR] --purge       removes everything but volumes, images and backups
EOF
}

say() {
    echo "jaco: $*"
}

fail() {
    say "$*" >&2
    exit 1
}

has() {
    command -v "$1" >/dev/null 2>&1
}

uses_systemd() {
    [ -z "$root" ] && [ -d /run/systemd/system ]
}

install_package() {
    # apt takes a name without a slash for that of a package in its lists.
    case $1 in */*) file=$1 ;; *) file=./$1 ;; esac
    [ -f "$file" ] || fail "$1: no such file"
    case $1 in
    *.deb) has apt-get || fail "this system has no apt-get: use the .rpm package or the archive" ;;
    *.rpm) has dnf || has zypper || fail "this system has neither dnf nor zypper: use the .deb package or the archive" ;;
    *) fail "$1 is neither a .deb nor an .rpm package" ;;
    esac
    case $1 in
    *.deb) exec apt-get install "$file" ;;
    esac
    if has dnf; then exec dnf install "$file"; fi
    exec zypper install --allow-unsigned-rpm "$file"
}

# Names the packages that are missing, with the command that installs them.
tell_what_is_missing() {
    if has apt-get; then engine=docker.io; elif has dnf; then engine=moby-engine; else engine=docker; fi
    if has dockerd || [ -S /run/docker.sock ]; then engine=; fi
    if has nft; then firewall=; else firewall=nftables; fi
    missing=$firewall${firewall:+ }$engine
    has git || missing=git${missing:+ }$missing
    [ -n "$missing" ] || return 0
    for manager in 'apt-get install' 'dnf install' 'zypper install' 'pacman -S' 'apk add'; do
        if has "${manager%% *}"; then
            say "still missing here: sudo $manager $missing"
            break
        fi
    done
    [ -z "$engine" ] || say "if there is no such package: https://docs.docker.com/engine/install"
}

# Creates a directory of the installation. Lists it and its parents if they were missing, so that only those are removed again.
put_directory() {
    directory=$1
    created=
    until [ -z "$directory" ] || [ -d "$root$directory" ]; do
        created="$created $directory"
        directory=${directory%/*}
    done
    mkdir -p "$root$1"
    for directory in $created; do
        echo "$directory"
    done >>"$lib/directories"
}

# Replaces a file at once, so that running programs and readers keep the old one.
put() {
    cp "$2" "$3.new"
    chmod "$1" "$3.new"
    mv -f "$3.new" "$3"
}

# The same for a text, whose paths are those of a package.
put_text() {
    sed "s|/usr/bin/|$prefix/bin/|g; s|/usr/share/|$prefix/share/|g" "$1" >"$2.new"
    chmod 644 "$2.new"
    mv -f "$2.new" "$2"
}

put_link() {
    rm -f "$2.new"
    ln -s "$1" "$2.new"
    mv -fT "$2.new" "$2"
}

# Both programs change with one link. The former version stays for `jaco self-upgrade --back`.
put_programs() {
    version=$(cat "$here/VERSION")
    before=$(readlink "$lib/current" || true)
    mkdir -p "$lib/versions/$version"
    put_directory "$prefix/bin"
    # Below `lib`, SELinux lets the service manager start only what has the label of programs. New files inherit it.
    if [ -z "$root" ] && has selinuxenabled && selinuxenabled; then chcon -R -t bin_t "$lib"; fi
    for program in jaco jacod; do
        put 755 "$here/bin/$program" "$lib/versions/$version/$program"
    done
    put_link "versions/$version" "$lib/current"
    for program in jaco jacod; do
        put_link "../lib/jaco/current/$program" "$root$prefix/bin/$program"
    done
    # A version that is installed again keeps the one before it.
    if [ "$before" = "versions/$version" ]; then return; fi
    for old in "$lib"/versions/*; do
        case versions/${old##*/} in
        "versions/$version" | "$before") ;;
        *) rm -rf "$old" ;;
        esac
    done
}

# Lets the new unit read the configuration that an earlier one has named.
keep_configuration() {
    # The option may be on a line of its own, after one that ends with a backslash.
    config=$(tr -d "\"'" <"$1" | tr '\t' ' ' | sed -n '/^ *[#;]/d
        s/.* --config[= ] *\([^ ]*\).*/\1/p
        s/.*JACO_CONFIG=\([^ ]*\).*/\1/p' | tail -n 1)
    case $config in '' | /etc/jaco/jacod.yaml) return 0 ;; esac
    # A path with spaces was not read as a whole.
    if [ ! -f "$root$config" ]; then
        say "the former unit names another configuration. To keep that, run 'sudo systemctl edit jaco' and add:"
        say "  [Service]"
        say "  Environment=JACO_CONFIG=/path/to/jacod.yaml"
        return 0
    fi
    mkdir -p "$settings"
    printf '[Service]\nEnvironment="JACO_CONFIG=%s"\n' "$config" >"$settings/configuration.conf"
    say "the daemon reads $config as before: $settings/configuration.conf names it"
}

# Puts units aside that were installed by hand, and notes whether the new one must be enabled and started instead.
replace_old_units() {
    for name in jaco.service jacod.service; do
        file=$units/$name
        if [ ! -f "$file" ] || [ -L "$file" ] || grep -q "$mark" "$file"; then continue; fi
        say "$file was installed by hand. It is now $file.old, and the new unit replaces it"
        keep_configuration "$file"
        if uses_systemd; then
            case $(systemctl is-active "$name") in active | activating | reloading) start=start ;; esac
            if systemctl --quiet is-enabled "$name"; then enable=enable; fi
            systemctl --quiet disable --now "$name" || say "$name could not be stopped"
        fi
        mv "$file" "$file.old"
    done
}

# Removes the documentation and completions. An earlier version may have some that this one no longer has.
remove_files() {
    while read -r file; do
        rm -f "$root$prefix/$file"
    done <"$lib/files"
}

put_files() {
    if [ -e "$lib/files" ]; then remove_files; fi
    put 755 "$here/install.sh" "$lib/install.sh"
    for script in service purge; do
        put 755 "$here/lib/jaco/$script" "$lib/$script"
    done
    (cd "$here" && find share -type f) >"$lib/files"
    while read -r file; do
        put_directory "$prefix/${file%/*}"
        put 644 "$here/$file" "$root$prefix/$file"
    done <"$lib/files"
    mkdir -p "$root/etc/jaco"
    if [ ! -e "$root/etc/jaco/jacod.yaml" ]; then
        put_text "$here/etc/jaco/jacod.yaml" "$root/etc/jaco/jacod.yaml"
    fi
}

# Adds (--add) or removes (--remove) a diversion of jacod.yaml. Without it, dpkg deletes the file when the package jaco is
# purged, before any script of the package can object.
divert_configuration() {
    if [ ! -e "$root/var/lib/dpkg/status" ] || ! has dpkg-divert; then return 0; fi
    dpkg-divert ${root:+--root "$root"} --quiet --local --no-rename "$1" /etc/jaco/jacod.yaml ||
        say "dpkg-divert $1 /etc/jaco/jacod.yaml failed: keep a copy of this file before you purge the package jaco"
}

install_archive() {
    [ -f "$here/bin/jacod" ] || fail "$here has no programs: run install.sh in an unpacked release, or name a package"
    # This also finds a program for another processor, or for a newer C library.
    output=$("$here/bin/jacod" --version 2>&1) ||
        fail "$here/bin/jacod does not run on this $(uname -m) system: $output"
    if [ -z "$root" ] && [ -e /usr/lib/systemd/system/jaco.service ]; then
        fail "the package jaco is installed: upgrade that, or remove it first"
    fi
    put_directory "$prefix/lib/jaco"
    mkdir -p "$units"
    put_programs
    put_files
    divert_configuration --add
    start=
    enable=
    replace_old_units
    for unit in "$here"/lib/systemd/system/*; do
        put_text "$unit" "$units/${unit##*/}"
    done
    if [ -n "$root" ]; then return; fi
    if ! getent group jaco >/dev/null; then
        groupadd --system jaco || say "there is no group jaco, so only root can use this node"
    fi
    if ! getent passwd jaco-git >/dev/null; then
        useradd --system --home-dir /nonexistent --shell /bin/false jaco-git || say "git will run as nobody"
    fi
    say "installed $output in $prefix"
    if [ -n "$enable" ]; then
        systemctl daemon-reload
        systemctl --quiet enable jaco.service
    fi
    "$lib/service" installed "$start"
    if ! uses_systemd; then say "start $prefix/bin/jacod with the service manager of this system"; fi
    tell_what_is_missing
    if ! "$lib/service" member; then
        say "'sudo $prefix/bin/jaco cluster init' starts the first node of a cluster"
    fi
}

uninstall() {
    [ -e "$lib/files" ] || fail "there is no installation in $prefix: name its directory with --prefix"
    if [ -z "$root" ]; then
        "$lib/service" removing disable
        if [ "$action" = purge ]; then
            "$lib/purge" || fail "nothing was removed: --uninstall removes only the programs in $prefix"
        fi
    fi
    for program in jaco jacod; do
        rm -f "$root$prefix/bin/$program"
    done
    # A later installation in another prefix has replaced the units, and still needs them.
    if [ ! -f "$units/jaco.service" ] || grep -qF "=$prefix/bin/jacod" "$units/jaco.service"; then
        for unit in jaco.service jaco-upgrade.path jaco-upgrade.service; do
            rm -f "$units/$unit"
        done
        divert_configuration --remove
    fi
    if [ "$action" = purge ]; then
        rm -f "$units/jaco.service.old" "$units/jacod.service.old" "$settings/configuration.conf"
        rmdir "$settings" 2>/dev/null || true
    fi
    remove_files
    created=$(LC_ALL=C sort -r "$lib/directories" 2>/dev/null || true)
    rm -rf "$lib" "$root$prefix/share/doc/jaco"
    # Other programs may have files in them by now.
    for directory in $created; do
        rmdir "$root$directory" 2>/dev/null || true
    done
    if uses_systemd; then systemctl daemon-reload; fi
    say "removed the programs from $prefix"
}

action=install
while [ $# -gt 0 ]; do
    case $1 in
    --prefix)
        [ $# -gt 1 ] || fail "--prefix needs a directory"
        prefix=$2
        shift
        ;;
    --prefix=*) prefix=${1#*=} ;;
    --uninstall) action=uninstall ;;
    --purge) action=purge ;;
    -h | --help)
        usage
        exit 0
        ;;
    -*)
        usage >&2
        exit 2
        ;;
    *)
        action=package
        package=$1
        ;;
    esac
    shift
done
prefix=${prefix%/}
case $prefix in
/*) ;;
*) fail "--prefix must be an absolute path" ;;
esac
case $prefix in
*[!A-Za-z0-9/._+-]*) fail "--prefix may only have letters, digits and /._+-" ;;
esac
if [ -z "$root" ] && [ "$(id -u)" -ne 0 ]; then fail "run it as root: sudo $0"; fi
lib=$root$prefix/lib/jaco
units=$root/etc/systemd/system
# Files with settings for the unit. `systemctl edit` writes there, too.
settings=$units/jaco.service.d

case $action in
install) install_archive ;;
package) install_package "$package" ;;
*) uninstall ;;
esac
