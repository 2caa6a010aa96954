# shellcheck shell=sh
# Removes Docker from a server, and gives it a repository with stand-ins for the packages of Debian 13. The engine of the
# rig keeps running out of sight, and starting the service only reveals its socket.
rm -f /var/lib/dpkg/info/docker.io.p*rm /usr/local/bin/docker
mkdir -p /run/repository/docker.io/DEBIAN /run/repository/docker.io/etc/init.d
mkdir -p /run/repository/docker-cli/DEBIAN /run/repository/docker-cli/usr/bin
cd /run/repository || exit
cp /usr/bin/docker /usr/lib/docker-client
ln -s /usr/lib/docker-client docker-cli/usr/bin/docker
printf '#!/bin/sh\nln -s %s /run/docker.sock\n' "$(readlink /run/docker.sock)" >docker.io/etc/init.d/docker
chmod +x docker.io/etc/init.d/docker
dpkg --purge --force-depends docker.io
rm /run/docker.sock

for name in docker.io docker-cli; do
    printf '%s\n' "Package: $name" 'Version: 26.1.5' 'Architecture: all' 'Maintainer: rig' 'Description: stand-in' >$name/DEBIAN/control
    dpkg-deb -b $name $name.deb
    cat $name/DEBIAN/control - >>Packages <<END
Filename: ./$name.deb
Size: $(wc -c <$name.deb)
SHA256: $(sha256sum <$name.deb | cut -d' ' -f1)

END
done
echo 'deb [trusted=yes] file:/run/repository ./' >/etc/apt/sources.list
