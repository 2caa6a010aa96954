# shellcheck shell=sh
# Removes what a test has left in the engine and the kernel of a host.
if [ "$(docker info --format '{{.Swarm.LocalNodeState}}')" != inactive ]; then docker swarm leave --force; fi
docker ps -aq | xargs -r docker rm -f
docker volume ls -q | xargs -r docker volume rm
docker network prune -f
nft list tables | sed -n 's/^table .* jaco/delete &/p' | xargs -r -L1 nft
iptables-save | awk '/^\*/ { table = substr($0, 2) } /--comment jaco -j/ { sub("-A", "iptables -t " table " -D"); print }' | sh
if ip link show jaco0 2>/dev/null; then ip link del jaco0; fi
