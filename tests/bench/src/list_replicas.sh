# shellcheck shell=sh
# Lists this host's containers whose command line matches a pattern: list_replicas.sh PATTERN
# It runs during measurements, and `pgrep` would take several times as much processor time.
LC_ALL=C grep -lsaP "$1" /proc/[0-9]*/cmdline | while read -r file; do
    read -r pid _ _ shim _ <"${file%cmdline}stat" || continue
    # shellcheck disable=SC3013 # dash has -ef.
    if [ "/proc/$shim/ns/net" -ef /proc/self/ns/net ]; then echo "$pid"; fi
done
