# shellcheck shell=sh
# Signs a later release for this host: the installed programs with 9 as their major version.
set -eu
if [ -e later/SHA256SUMS.minisig ]; then exit; fi
version=$(usr/bin/jaco --version | grep -o '[0-9]\.[0-9]*\.[0-9]*' | head -n 1)
pattern=$(echo "$version" | sed 's/\./[.]/g')

mkdir -p later/bin
for program in jaco jacod; do
    LC_ALL=C sed "s/$pattern/9${version#?}/g" "usr/bin/$program" >"later/bin/$program"
    chmod +x "later/bin/$program"
done
tar -c later/bin | gzip -1 >later/jaco.tar.gz

minisign -G -W -f -p release-keys.pub -s later/key
cd later
sha256sum jaco.tar.gz >SHA256SUMS
minisign -S -H -s key -m SHA256SUMS
