#!/bin/bash
# Builds the application images from the Debian packages of this machine's release. Installs nothing.
#
# Runs as root in a directory that contains the other files of the recipe. For each image, it reads `<image>.manifest.json`
# and `<image>.config.json`, and writes `images/<image>.tar` for `docker load` and the package version to `<image>.version`.
set -euo pipefail
shopt -s extglob
umask 022
export LC_ALL=C PATH=$PATH:/usr/sbin:/sbin

work=$PWD
# All packages are unpacked here. Each layer gets only the files that it names, and the libraries that these load.
unpacked=$work/unpacked
packages=(busybox bash libc-bin util-linux tzdata postgresql redis-server nginx
  python3 python3-flask gunicorn python3-psycopg2 python3-redis python3-pymysql mariadb-server-core mariadb-client sqlite3)
# These dependencies are large, and no image needs them.
unneeded='llvm|libz3|perl|^(locales|libc-l10n|dpkg|tar|debconf|passwd|adduser|openssl|iproute2|libjs-.*|libpam-modules.*)$'
# The images have the same architecture as this machine, and therefore the same dynamic loader.
loader=$(ldd /bin/sh | awk '$1 ~ /^\// { print $1 }')

# Without a list of installed packages, apt resolves all dependencies.
apt=(apt-get -qq -o Dir::State::status=/dev/null -o "Dir::Cache=$work/apt" -o Dir::Cache::pkgcache=pkgcache.bin
  -o APT::Sandbox::User=root -o Acquire::Languages=none -o Acquire::Retries=3)

download_packages() {
  "${apt[@]}" --simulate --no-install-recommends install "${packages[@]}" |
    awk '$1 == "Inst" { print $2 }' | grep -Ev "$unneeded" | (cd debs && xargs -r "${apt[@]}" download)
}

# Creates a root directory in which /bin and /lib are links into /usr, as in all current releases.
create_root() {
  for directory in bin sbin lib lib64; do
    mkdir -p "$1/usr/$directory"
    ln -s "usr/$directory" "$1/$directory"
  done
}

unpack_packages() {
  mkdir -p debs apt/archives/partial apt/lists/partial
  if ! download_packages; then
    # The package lists of this machine are missing or outdated. They stay as they are.
    rm -f debs/*
    apt+=(-o "Dir::State::Lists=$work/apt/lists")
    "${apt[@]}" update
    download_packages
  fi
  create_root "$unpacked"
  ls -S debs/*.deb | xargs -P "$(nproc)" -n 1 bash -o pipefail -c 'dpkg-deb --fsys-tarfile "$1" |
    tar -x -C "$0" --keep-directory-symlink --exclude={bitcode,gconv,man,./usr/share/{doc,locale}}' "$unpacked"
}

# Copies files into the current layer. The arguments are patterns, relative to the root directory.
copy_files() {
  # shellcheck disable=SC2068 # The patterns must expand in the unpacked directory.
  (cd "$unpacked" && cp -a --parents -t "$layer" $@)
}

# Copies the libraries that the files of the current layer load, unless the base layer contains them.
copy_libraries() {
  local file library path
  (cd "$layer" && find . -type f \( -perm -u+x -o -name '*.so' \)) | while read -r file; do
    if cmp -s -n 4 "$layer/$file" "$unpacked/usr/bin/bash"; then
      chroot "$unpacked" "$loader" --list "${file#.}"
    fi
  done | awk '$2 == "=>" && $3 ~ /^\// { print $3 }' | sort -u | while read -r library; do
    path=usr${library#/usr}
    [ -e "$work/base/$path" ] || install -D "$unpacked/$path" "$layer/$path"
  done
}

begin_layer() {
  layer=$work/$1
  mkdir -p "$layer"/{etc,usr/bin}
}

# Adds a user and a group with the same name and ID.
add_user() {
  { cat base/etc/passwd; echo "$1:x:$2:$2::$3:/bin/sh"; } >"$layer/etc/passwd"
  { cat base/etc/group; echo "$1:x:$2:"; } >"$layer/etc/group"
}

add_entrypoint() {
  install -D "$1" "$layer/usr/local/bin/docker-entrypoint.sh"
}

# Packs the current layer, and prints its digest.
pack_layer() {
  tar -c -C "$layer" --numeric-owner --sort=name . | tee "$1" | sha256sum | cut -d ' ' -f 1
}

# Packs the base layer and the current layer as an image. The argument is the package whose version the image has.
pack_image() {
  local image=${layer##*/} digest
  copy_libraries
  digest=$(pack_layer layer.tar)
  sed -e "s/@BASE@/$base_digest/; s/@LAYER@/$digest/; s/@ARCHITECTURE@/$architecture/; s/@CREATED@/$created/g" \
    "$image.config.json" >config.json
  cp "$image.manifest.json" manifest.json
  tar -cf "images/$image.tar" manifest.json config.json base.tar layer.tar
  dpkg-deb --field debs/"$1"_*.deb Version >"images/$image.version"
}

build_base() {
  begin_layer base
  create_root "$layer"
  copy_files usr/bin/{busybox,bash,setpriv,locale,getent} usr/lib/locale usr/share/zoneinfo/{UTC,Etc/UTC}
  for applet in $(chroot "$unpacked" /usr/bin/busybox --list); do
    [ -e "$layer/usr/bin/$applet" ] || ln -s busybox "$layer/usr/bin/$applet"
  done
  # The loader is a link, which must be resolved inside the unpacked directory.
  install -D "$unpacked$(chroot "$unpacked" /usr/bin/busybox realpath "$loader")" "$layer$loader"
  copy_files 'usr/lib/*/lib@(ssl|crypto).so.*'
  copy_libraries
  mkdir -p "$layer"/{root,run,var}
  mkdir -m 1777 "$layer/tmp"
  ln -s /run "$layer/var/run"
  printf '%s\n' root:x:0:0::/root:/bin/bash nobody:x:65534:65534::/nonexistent:/bin/false >"$layer/etc/passwd"
  printf '%s\n' root:x:0: nogroup:x:65534: >"$layer/etc/group"
  printf '%s\n' 'passwd: files' 'group: files' 'hosts: files dns' >"$layer/etc/nsswitch.conf"
  base_digest=$(pack_layer base.tar)
}

build_postgres() {
  local major program
  major=$(ls "$unpacked/usr/lib/postgresql")
  local programs='postgres|initdb|psql|createdb|dropdb|pg_@(ctl|isready|dump|dumpall|restore|amcheck|basebackup|receivewal|controldata|resetwal)'
  local extensions='plpgsql|amcheck|pgcrypto'
  begin_layer postgres
  copy_files "usr/lib/postgresql/$major/bin/@($programs)" \
    "usr/lib/postgresql/$major/lib/@($extensions|dict_snowball|libpqwalreceiver|pgoutput).so" \
    "usr/share/postgresql/$major/!(extension)" "usr/share/postgresql/$major/extension/@($extensions)[.-]*"
  for program in "$layer/usr/lib/postgresql/$major"/bin/*; do
    ln -s "${program#"$layer"}" "$layer/usr/bin/"
  done
  echo "listen_addresses = '*'" >>"$layer/usr/share/postgresql/$major/postgresql.conf.sample"
  add_user postgres 999 /var/lib/postgresql
  install -d -o 999 -g 999 -m 1777 "$layer"/{var/lib/postgresql{,/data},run/postgresql}
  mkdir "$layer/docker-entrypoint-initdb.d"
  add_entrypoint postgres-entrypoint.sh
  pack_image "postgresql-$major"
}

build_mariadb() {
  begin_layer mariadb
  copy_files usr/sbin/mariadbd usr/bin/{mariadb,mariadb-dump,sqlite3} 'usr/share/@(mysql|mariadb)/@(english|*_system_tables*.sql)'
  pack_image mariadb-server-core
}

build_redis() {
  begin_layer redis
  copy_files usr/bin/redis-{server,cli,check-rdb}
  ln -s redis-check-rdb "$layer/usr/bin/redis-check-aof"
  add_user redis 999 /data
  install -d -o 999 -g 999 "$layer/data"
  add_entrypoint redis-entrypoint.sh
  pack_image redis-server
}

build_nginx() {
  begin_layer nginx
  copy_files usr/sbin/nginx etc/nginx/{mime.types,fastcgi_params} usr/share/nginx/html
  ln -s ../sbin/nginx "$layer/usr/bin/"
  add_user nginx 101 /nonexistent
  mkdir -p "$layer"/{etc/nginx/conf.d,var/{lib,log,cache}/nginx}
  cp nginx.conf "$layer/etc/nginx/"
  cp nginx-default.conf "$layer/etc/nginx/conf.d/default.conf"
  ln -s /dev/stdout "$layer/var/log/nginx/access.log"
  ln -s /dev/stderr "$layer/var/log/nginx/error.log"
  pack_image nginx
}

build_python() {
  begin_layer python
  (cd "$unpacked" && rm -rf usr/lib/python3.*/{config-*,test,distutils,lib2to3,pydoc_data,ensurepip,venv,sitecustomize.py} \
    usr/lib/python3.*/lib-dynload/_@(test*|dbm|curses*|codecs_*).*.so \
    usr/lib/python3/dist-packages/{setuptools*,_distutils_hack,distutils-precedence.pth})
  # Importing writes bytecode for these modules only. Otherwise, each process would spend a second compiling them.
  chroot "$unpacked" /usr/bin/env -i /usr/bin/python3 -c 'import flask, psycopg2.extras, pymysql, sqlite3, redis, encodings.idna, http.server
import gunicorn.app.wsgiapp, gunicorn.glogging, gunicorn.workers.sync, gunicorn.workers.gthread'
  copy_files 'usr/bin/@(python3|python3.+([0-9])|gunicorn)' 'usr/lib/python3*'
  ln -s python3 "$layer/usr/bin/python"
  pack_image python3
}

architecture=$(dpkg --print-architecture)
created=$(date -u +%FT%TZ)
mkdir images
unpack_packages
ln -s busybox "$unpacked/usr/bin/env"
build_base
build_postgres
build_mariadb
build_redis
build_nginx
build_python
