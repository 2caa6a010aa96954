#!/usr/bin/env bash
# Installs, uses, upgrades and removes JACO as the documentation says.
#
# installation-test.service runs it as root, and again after the host has restarted.
# shellcheck disable=SC2317,SC2329 # The steps are called through a variable.
set -uo pipefail

# shellcheck source=bins/xtask/src/vm/test/checks.sh
. /media/checks.sh
# shellcheck source=bins/xtask/src/vm/test/host.sh
. /media/host.sh
# shellcheck source=bins/xtask/src/vm/test/neighbour.sh
. /media/neighbour.sh
# shellcheck source=/dev/null # xtask writes it.
. /media/settings

package=$(basename "$shared"/release/jaco_*_amd64.deb)
archive=$(basename "$shared"/release/jaco-*-linux-x86_64.tar.gz)
later=file://$shared/later/$archive
broken=file://$shared/broken/$archive
upgrade="sudo jaco self-upgrade"

# The number of starts of the daemon since the host has started.
count_starts() {
  # The ID is that of systemd's message about a started unit.
  journalctl --quiet -o cat MESSAGE_ID=39f53479d3a045ac8e11786248231fbf UNIT=jaco.service | wc -l
}

# Prints how many lines with this text the daemon has logged since the host has started.
count_logged() {
  journalctl --quiet --boot --unit jaco.service | grep -cF -- "$1"
}

daemon() {
  systemctl show -P MainPID jaco.service
}

answers() {
  curl --fail --silent --show-error -H 'Host: hello.localhost' http://127.0.0.1/
}

# Prints the owner and the mode of a file in a container of the application.
describe_file() {
  local container
  container=$(docker ps --quiet --filter label=jaco.service=app | head -n 1)
  stat -c '%u:%g %a' "/proc/$(docker inspect -f '{{.State.Pid}}' "$container")/root$1"
}

import_image() {
  docker import -c 'ENTRYPOINT ["/rig-peer"]' -c 'CMD ["serve"]' "$shared/rig-peer.tar" peer:rig
}

count_replicas() {
  docker ps --quiet --filter label=jaco.service=app | wc -l
}

containers_of_both_hosts() {
  containers
  on_neighbour containers
}

all_run() {
  [ "$(docker ps --quiet --filter label=jaco.deployment=hello | wc -l)" = 3 ]
}

expect_nothing_started() {
  expect "the installation enables nothing" disabled "$(systemctl is-enabled jaco.service 2>&1)"
  expect "the installation starts nothing" inactive "$(systemctl is-active jaco.service 2>&1)"
}

create_cluster() {
  step "Create a cluster"
  as_documented "the cluster is created" operations/install.md "sudo jaco cluster init"
  expect "the daemon starts at boot" enabled "$(systemctl is-enabled jaco.service 2>&1)"
  wait_until "the daemon is ready" systemctl is-active jaco.service
}

add_second_node() {
  step "Add a second node"
  if $IS_SLOW; then
    as_documented "nodes wait longer for each other" design/restart.md "jaco cluster set node_down_grace 1m"
  fi
  start_neighbour "$1"
  local join
  join=$(jaco node issue-join-token | grep -o 'jaco node join .*')
  run "it joins with the printed command" "$join --no-systemd-enable" on_neighbour
}

deploy() {
  step "Deploy an application"
  cd "$shared" || return
  as_documented "the application is deployed" getting-started.md "jaco apply hello --wait"
  wait_until "its route answers" answers
}

check_unit() {
  step "Check the units"
  expect "systemd finds no fault in them" "" \
    "$(systemd-analyze verify --man=no jaco.service jaco-upgrade.path jaco-upgrade.service 2>&1 | grep jaco)"
  check "the daemon reads its configuration again" systemctl reload jaco
  systemd-analyze --no-pager security jaco.service | tail -n 1
  check "the log shows the values of its lines" count_logged 'node started node=node-a'
  check "jaco doctor finds no fault" jaco doctor
  check "jaco exec runs a program" jaco exec hello/app /rig-peer healthy
  # The program ends by the signal that `jaco` gets. It belongs to another user than the daemon.
  check "jaco exec passes signals on" \
    timeout --foreground --preserve-status --kill-after=30 20 jaco exec --user 1000 hello/app /rig-peer wait
  expect "files of manifests keep their owner and mode" "1000:1000 400" "$(describe_file /greeting)"
}

install_package() {
  step "Prepare the host"
  wait_until "the container engine answers" docker version
  check "the image is there" import_image
  # It creates a directory when it is used for the first time.
  sudo true
  describe_host "$state/before"

  step "Install the package"
  cd "$shared/release" || return
  as_documented "the package is installed" operations/install.md "sudo apt install ./$package"
  expect_nothing_started
  create_cluster
  deploy
  check_unit
  local volume running
  volume=$(docker volume ls --quiet --filter name=records)
  echo kept >"$(docker volume inspect -f '{{.Mountpoint}}' "$volume")/mark"

  step "Restart the daemon under load"
  running=$(containers)
  under_load "clients notice nothing" "sudo systemctl restart jaco"
  check "the daemon knows that it is restarted" count_logged "systemd restarts this daemon"
  expect "containers go on running" "$running" "$(containers)"

  step "Restart the host"
  volumes >"$state/volumes"
  restart_host upgrade_package
}

upgrade_package() {
  step "After the restart, the host is $(timeout "$time_limit" systemctl is-system-running --wait)"
  expect "all units start that did before" "$(cat "$state/before/failed-units")" "$(failed_units)"
  wait_until "the daemon is ready" systemctl is-active jaco.service
  wait_until "all containers run" all_run
  wait_until "the route answers" answers
  expect "volumes are unchanged" "$(cat "$state/volumes")" "$(volumes)"

  step "Restart the container engine"
  local process starts running
  process=$(daemon)
  check "the engine restarts" systemctl restart docker.service
  wait_until "all containers run" all_run
  wait_until "the route answers" answers
  expect "the daemon was not restarted" "$process" "$(daemon)"

  step "Try to upgrade the package with jaco self-upgrade"
  run "it is refused" "! sudo jaco self-upgrade --url $later"
  expect_printed "it names the command" "sudo apt install $shared/later/$package"

  step "Upgrade the package under load"
  starts=$(count_starts)
  running=$(containers)
  cd "$shared/later" || return
  under_load "clients notice nothing" "sudo apt install ./$package"
  expect_printed "the upgrade says how the restart went" "the daemon was restarted: $(jacod --version)"
  expect "the daemon was restarted once" $((starts + 1)) "$(count_starts)"
  expect "the new program runs" /usr/bin/jacod "$(readlink "/proc/$(daemon)/exe")"
  expect "containers go on running" "$running" "$(containers)"
  remove_package
  use_archive
}

remove_package() {
  step "Remove the package"
  local running
  running=$(containers)
  as_documented "the package is removed" operations/uninstall.md "sudo apt remove jaco"
  expect_printed "the removal says that containers go on running" "Containers go on running"
  expect "containers go on running" "$running" "$(containers)"
  expect "the daemon was stopped" "" "$(pgrep -a jacod)"
  check "the daemon knows that none follows" count_logged "no other daemon takes over the open sockets"

  step "Purge the package"
  as_documented "the package is purged" operations/uninstall.md "sudo apt purge jaco"
  expect "volumes are unchanged" "$(cat "$state/volumes")" "$(volumes)"
  expect_unchanged_host "nothing is left but volumes"
}

# Under load, an emulated machine needs more than 30 seconds to start the daemon.
allow_slow_upgrades() {
  local setting=Environment=JACO_READY_TIMEOUT=3m directory=/run/systemd/system/jaco-upgrade.service.d
  check "the manual has the setting for slow hosts" grep -qF "$setting" "$shared/docs/operations/upgrade.md"
  mkdir -p "$directory"
  printf '[Service]\n%s\n' "$setting" >"$directory/slow.conf"
  systemctl daemon-reload
  upgrade+=" --ready-timeout 3m"
}

use_archive() {
  step "Install the archive"
  docker volume ls --quiet | xargs docker volume rm >/dev/null
  tar -xzf "$shared/release/$archive" -C /tmp
  cd "/tmp/${archive%.tar.gz}" || return
  as_documented "the archive is installed" operations/install.md "sudo ./install.sh"
  expect_nothing_started
  create_cluster
  add_second_node "$PWD/bin/jacod"
  deploy
  expect "each node runs a replica" "1 1" "$(count_replicas) $(on_neighbour count_replicas)"
  install -m 644 "$shared/release-keys.pub" /etc/jaco/release-keys.pub
  if $IS_SLOW; then allow_slow_upgrades; fi

  step "Restart the daemon, upgrade the host and return, under load on two nodes"
  local former running new
  former=$(jaco --version)
  running=$(containers_of_both_hosts)
  under_load "clients notice nothing of a restart" "sudo systemctl restart jaco"
  under_load "clients notice nothing of jaco self-upgrade" "$upgrade --url $later"
  new=$(jaco --version)
  check "another version is installed" test "$new" != "$former"
  under_load "clients notice nothing of the way back" "$upgrade --back"
  expect "the former version is installed" "$former" "$(jaco --version)"
  expect "containers go on running" "$running" "$(containers_of_both_hosts)"

  step "Remove the second node"
  run "it is removed" "sudo jaco node remove node-b --wait"
  wait_until "it deletes its mesh interface" neighbour_has_no_mesh
  stop_neighbour
  wait_until "all containers run" all_run
  running=$(containers)

  step "Try to upgrade to a version that does not start"
  run "the upgrade fails" "! $upgrade --url $broken"
  expect_printed "the former version returns" "runs again, instead of"
  expect "the former version is installed" "$former" "$(jaco --version)"
  expect "the daemon runs" active "$(systemctl is-active jaco.service)"
  wait_until "the route answers" answers

  step "Upgrade the cluster under load"
  under_load "clients notice nothing" "sudo jaco cluster upgrade --url $later"
  expect "the other version is installed again" "$new" "$(jaco --version)"
  expect "containers go on running" "$running" "$(containers)"

  step "Purge the installation"
  as_documented "the cluster is deleted" operations/uninstall.md "sudo jaco node remove node-a --force --wait"
  as_documented "everything is deleted" operations/uninstall.md "sudo /usr/local/lib/jaco/install.sh --purge"
  expect_unchanged_host "nothing is left but volumes"
  use_ssh
}

# The user ann has only the CLI and the package, like a laptop.
use_ssh() {
  step "Install and upgrade over SSH"
  wait_until "the container engine answers" docker version
  check "the image is there" import_image
  useradd --create-home --groups sudo ann
  echo ann:secret | chpasswd
  cd /home/ann || return
  tar -xzf "$shared/release/$archive" --strip-components=2 "${archive%.tar.gz}/bin/jaco"
  cp "$shared/release/$package" .
  run "ann has a key" "ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519 && cp .ssh/id_ed25519.pub .ssh/authorized_keys &&
    ssh -o StrictHostKeyChecking=accept-new node-a true" runuser -u ann --
  run "the cluster is created" "echo secret | ./jaco cluster init ann@node-a" runuser -u ann --
  expect "the daemon starts at boot" enabled "$(systemctl is-enabled jaco.service 2>&1)"
  run "the application is deployed" "./jaco apply $shared/hello --wait" runuser -u ann --
  local starts running
  starts=$(count_starts)
  running=$(containers)
  run "the cluster is upgraded" "echo secret | ./jaco cluster upgrade --package $shared/later" runuser -u ann --
  expect "the new package is installed" later "$(dpkg-query -Wf '${Version}' jaco | cut -d+ -f2)"
  expect "the new program runs" /usr/bin/jacod "$(readlink "/proc/$(daemon)/exe")"
  expect "the daemon was restarted once" $((starts + 1)) "$(count_starts)"
  expect "containers go on running" "$running" "$(containers)"
  wait_until "the route answers" answers
}

"$(cat "$state/stage" 2>/dev/null || cat "$shared/stage" 2>/dev/null || echo install_package)"
finish
