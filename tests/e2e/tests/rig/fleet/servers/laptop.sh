# shellcheck shell=sh
# Fills the home directory of the laptop: laptop.sh REPOSITORY JACO JACOD
ssh-keygen -q -t ed25519 -N '' -f key
ssh-keygen -q -t ed25519 -N '' -f wrong
cp -r "$1/examples/stacks/orders" .

# The packages have the real scripts, but no compression and no documentation.
mkdir -p tree/DEBIAN tree/usr/bin later
strip -o tree/usr/bin/jaco "$2"
strip -o tree/usr/bin/jacod "$3"
ln tree/usr/bin/jaco jaco
install "$1/packaging/scripts/postinst" tree/DEBIAN
install -D "$1/packaging/service.sh" tree/usr/lib/jaco/service
install -D -m 644 "$1/packaging/jacod.yaml" tree/etc/jaco/jacod.yaml
echo /etc/jaco/jacod.yaml >tree/DEBIAN/conffiles
version=$(./jaco --version | cut -d' ' -f2)
architecture=$(dpkg --print-architecture)
for directory in . later; do
    printf '%s\n' 'Package: jaco' "Version: $version" "Architecture: $architecture" 'Maintainer: rig' "Description: $directory" >tree/DEBIAN/control
    dpkg-deb -Znone -b tree "$directory/jaco_${version}_$architecture.deb"
done

# With CUT=step, the result of that step is lost. With CUT=upload, the package arrives only in part.
cat >ssh <<'EOF'
#!/bin/sh
set -- /usr/bin/ssh -F "$HOME/config" -i "$HOME/${KEY:-key}" -oIdentitiesOnly=yes -oBatchMode=yes \
    -oUserKnownHostsFile="$HOME/known_hosts" -oStrictHostKeyChecking=accept-new "$@"
case ${CUT:+$*} in *base64*) ;; *) exec "$@" ;; esac
cat >"$HOME/input"
case $CUT:$(head -n 2 "$HOME/input" | base64 -d | tail -n 1) in
upload:install_package*) head -c 1000000 "$HOME/input" | "$@" >/dev/null 2>&1 ;;
"$CUT:$CUT"*) "$@" <"$HOME/input" >/dev/null 2>&1 ;;
*) exec "$@" <"$HOME/input" ;;
esac
exit 255
EOF
chmod +x ssh
