#!/bin/bash
# PostgreSQL's restore_command: writes the longest version of the log file $1 to $2.
#
# Each commit is on two receivers, so any set of all receivers but one has every commit. The script
# waits for that many. Claiming too early that a file does not exist would end the recovery.
name=$1
target=$2
segment_bytes=$((16 << 20))

# PostgreSQL takes statuses up to 125 for the end of the log, and higher ones for an error.
fail() {
  echo "fetch-wal.sh: cannot $1" >&2
  exit 255
}

work=$(mktemp -d) || fail 'create a directory'
trap 'rm -rf "$work"' EXIT

# Downloads the file $2 from the address $1 to $3. Returns 4 if it does not exist there.
download() {
  local status header length
  exec 3<>"/dev/tcp/$1/80" || return 1
  printf 'GET /%s HTTP/1.0\r\n\r\n' "$2" >&3
  read -r _ status _ <&3
  while read -r header <&3 && [ "$header" != $'\r' ]; do
    if [[ $header =~ ^Content-Length:\ ([0-9]+) ]]; then length=${BASH_REMATCH[1]}; fi
  done

  case $status in
    200) cat <&3 >"$3" && [ "$(wc -c <"$3")" = "$length" ] ;;
    404) return 4 ;;
    *) return 1 ;;
  esac
}
export -f download

# Keeps the file $1 if it has more of the log than the best one so far. Both end with zeros.
keep_longer() {
  if [[ $name != *.history ]] && [ "$(wc -c <"$1")" != "$segment_bytes" ]; then return; fi

  local best_byte=0
  if [ -e "$work/best" ]; then
    read -r _ best_byte _ < <(cmp -l "$work/best" "$1" 2>/dev/null | head -n 1)
  fi
  if [ "$best_byte" = 0 ]; then cp "$1" "$work/best" || fail "copy $name"; fi
}

# Asks one receiver. The newest commits are in a .partial file, which it renames when it is full.
ask() {
  local file
  for file in "$name.partial" "$name"; do
    timeout 60 bash -c 'download "$@"' download "$1" "$file" "$work/candidate"
    case $? in
      0) keep_longer "$work/candidate" ;;
      4) ;;
      *) return 1 ;;
    esac
  done
}

while true; do
  responses=0
  for address in $(getent ahostsv4 archive | cut -d ' ' -f 1 | sort -u); do
    if ask "$address"; then responses=$((responses + 1)); fi
  done
  if [ "$responses" -ge $((RECEIVERS - 1)) ]; then break; fi

  echo "fetch-wal.sh: only $responses of $RECEIVERS receivers respond; waiting" >&2
  sleep 1
done

[ -e "$work/best" ] || exit 1
# The result replaces the database's own file, which may have a few more records.
if [ -e "pg_wal/$name" ]; then keep_longer "pg_wal/$name"; fi
cp "$work/best" "$target" || fail "write $target"
