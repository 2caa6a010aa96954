# shellcheck shell=bash
# Functions that check something and print `ok …` or `FAILED …`.

# The disk with this script.
shared=/media
# The files of the test, which outlive a restart of the host.
state=/var/lib/installation-test
# Maximum time in seconds for everything that is waited for.
time_limit=300
engine=/run/docker.sock
# The engine of the container to which the TCP connection of `under_load` leads.
second_engine=$engine

mkdir -p "$state"

step() {
  current=$*
  printf '\n== %s\n' "$current"
}

ok() {
  printf 'ok %s\n' "$*"
}

# Reports a failure with its cause, and what the services have logged since the last one.
failed() {
  local what=$1 cause=$2
  printf 'FAILED %s\n' "$what"
  echo "$current: $what" >>"$state/failed"
  printf '%s\n' "$cause" | tail -n 80 | sed 's/^/    /'
  journalctl --no-pager --quiet -o short-monotonic --cursor-file="$state/journal" \
    -u jaco.service -u jaco-upgrade.service -u node-b.service | grep -v ': request ' | tail -n 60 | sed 's/^/    | /'
}

# run WHAT LINE [COMMAND…]: runs a line of the operator, by that command if there is one. Prints the output.
run() {
  local what=$1 line=$2 status
  shift 2
  printf '$ %s\n' "$line"
  "$@" bash -c "$line" </dev/null 2>&1 | tee "$state/output" | sed 's/^/    /'
  status=${PIPESTATUS[0]}
  if [ "$status" = 0 ]; then ok "$what"; else failed "$what" "exit code $status"; fi
}

# as_documented WHAT PAGE LINE: runs a line that a page of the documentation must contain.
as_documented() {
  grep -qF -- "$3" "$shared/docs/$2" || failed "docs/$2 says how to do this" "it does not contain: $3"
  run "$1" "$3"
}

# under_load WHAT LINE: runs a line while clients use the application. Fails if they notice anything.
under_load() {
  run "$1" "$2" "$shared/rig-clients" hello.localhost "$REQUESTS_PER_SECOND" "$second_engine"
}

# expect_printed WHAT TEXT: checks the output of the last command that was run.
expect_printed() {
  if grep -qF -- "$2" "$state/output"; then ok "$1"; else failed "$1" "it does not contain: $2"; fi
}

# check WHAT COMMAND…: prints the output of the command only if it fails.
check() {
  local what=$1 output
  shift
  if output=$("$@" </dev/null 2>&1); then ok "$what"; else failed "$what" "$* failed: $output"; fi
}

# expect WHAT EXPECTED FOUND
expect() {
  if [ "$2" = "$3" ]; then ok "$1"; else failed "$1" "$(diff <(echo "$2") <(echo "$3"))"; fi
}

# wait_until WHAT COMMAND…: repeats the command until it succeeds.
wait_until() {
  local what=$1 output started=$SECONDS
  shift
  until output=$("$@" </dev/null 2>&1); do
    if [ $((SECONDS - started)) -ge "$time_limit" ]; then
      failed "$what" "$* still fails after $time_limit s: $output"
      return
    fi
    sleep 0.5
  done
  ok "$what (after $((SECONDS - started)) s)"
}

# Restarts the host, which then goes on with the given stage.
restart_host() {
  echo "$1" >"$state/stage"
  sync
  echo JACO-VM-RESTART
  systemctl reboot
  exit 0
}

# Reports the number of failed checks to the host of the machine, which then stops the machine.
finish() {
  local count=0
  if [ -e "$state/failed" ]; then
    count=$(wc -l <"$state/failed")
    step "$count checks failed"
    cat "$state/failed"
  fi
  sync
  echo "JACO-VM-EXIT $count"
  exit 0
}
