# shellcheck shell=bash disable=SC2154 # checks.sh sets the shared variables.
# A second node with its own engine, in the network namespace that lan.service has created.

neighbour_data=$state/node-b
neighbour_run=/run/node-b
neighbour_engine=$neighbour_run/docker.sock

# start_on_neighbour UNIT COMMAND…
start_on_neighbour() {
  local unit=$1
  shift
  # Without the containerd of this host, the engine starts one of its own, which creates a directory in /opt.
  systemd-run --quiet --collect --unit "$unit" --property NetworkNamespacePath=/run/netns/node-b \
    --property 'TemporaryFileSystem=/run/containerd /opt' "$@"
}

# start_neighbour JACOD: starts a node that belongs to no cluster yet.
start_neighbour() {
  mkdir -p "$neighbour_data" "$neighbour_run"
  cat >"$neighbour_data/jacod.yaml" <<END
node_name: node-b
data_dir: $neighbour_data/jaco
unix_socket: $neighbour_run/jaco.sock
engine_socket: unix://$neighbour_engine
files_dir: $neighbour_run/files
END
  start_on_neighbour node-b-engine dockerd --host "unix://$neighbour_engine" --bridge none \
    --data-root "$neighbour_data/docker" --exec-root "$neighbour_run/docker" --pidfile "$neighbour_run/docker.pid"
  start_on_neighbour node-b "$1" --config "$neighbour_data/jacod.yaml"
  wait_until "the engine of the second host answers" on_neighbour docker version
  check "the image is on the second host" on_neighbour import_image
  second_engine=$neighbour_engine
}

# on_neighbour COMMAND…: runs a command for which `docker` and `jaco` are those of the second host.
on_neighbour() {
  DOCKER_HOST=unix://$neighbour_engine JACO_SOCKET=$neighbour_run/jaco.sock "$@"
}

neighbour_has_no_mesh() {
  local interfaces
  interfaces=$(ip -n node-b -brief link) && ! grep jaco0 <<<"$interfaces"
}

stop_neighbour() {
  systemctl stop node-b node-b-engine
  rm -rf "$neighbour_data" "$neighbour_run"
  # shellcheck disable=SC2034 # checks.sh uses it.
  second_engine=$engine
}
