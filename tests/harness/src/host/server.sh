# shellcheck shell=sh
# Turns a host into a rented server, in mount and UTS namespaces of its own: server.sh DIRECTORY NAME PUBLIC_KEY ENGINE_SOCKET
set -eu
home=$1
for directory in /etc /usr /var/lib /var/log /var/cache/apt; do
    mkdir -p "$home/upper$directory" "$home/work$directory"
    mount -t overlay overlay -o "lowerdir=$directory,upperdir=$home/upper$directory,workdir=$home/work$directory" "$directory"
done
mount -t tmpfs -o mode=755 run /run
mount -t tmpfs -o mode=700 root /root
hostname "$2"
rm -rf /etc/resolv.conf /etc/apt/sources.list* /etc/jaco /var/lib/jaco /var/lib/dpkg/triggers/File
echo 'nameserver 127.0.0.1' >/etc/resolv.conf
echo "127.0.0.1 localhost $2" >/etc/hosts
ln -s "$4" /run/docker.sock
for user in ann bob; do useradd --home-dir / "$user"; done
# shellcheck disable=SC2016 # The password contains a dollar sign.
printf '%s\n' 'ann:unused' 'bob:open se$ame' | chpasswd
printf '%s\n' 'ann ALL=(ALL) NOPASSWD: ALL' 'bob ALL=(ALL) ALL' >/etc/sudoers.d/rig
install -m 644 "$3" /etc/ssh/rig_keys
ssh-keygen -q -t ed25519 -N '' -f "$home/host_key"
mkdir /run/sshd /run/dbus
exec /usr/sbin/sshd -D -e -f /dev/null -h "$home/host_key" -o AuthorizedKeysFile=/etc/ssh/rig_keys -o StrictModes=no -o PasswordAuthentication=no
