# shellcheck shell=bash
# What Docker leaves on a host: its idle bridge, the bridge of a Compose project with one container, and their rules.
# The rules are those of Docker 26 (libnetwork/drivers/bridge/setup_ip_tables_linux.go), without the isolation between bridges.
iptables --policy FORWARD DROP
iptables --new-chain DOCKER
for network in docker0=172.17 br-5d1e07c4a9b2=172.18; do
  bridge=${network%=*}
  ip link add "$bridge" up type bridge
  ip address add "${network#*=}.0.1/16" dev "$bridge"
  iptables --insert FORWARD --in-interface "$bridge" --jump ACCEPT
  iptables --insert FORWARD --out-interface "$bridge" --jump DOCKER
  iptables --insert FORWARD --out-interface "$bridge" --match conntrack --ctstate RELATED,ESTABLISHED --jump ACCEPT
  iptables --table nat --append POSTROUTING --source "${network#*=}.0.0/16" ! --out-interface "$bridge" --jump MASQUERADE
done
iptables --new-chain DOCKER-USER
iptables --insert FORWARD --jump DOCKER-USER

# The container is a namespace whose process ends with the lab.
ip link add veth3f2a1c9 master "$bridge" type veth peer name container
unshare --net sh -ec "nsenter --target $$ --net ip link set container netns \$\$
  ip link set container up
  ip address add 172.18.0.2/16 dev container
  setsid --fork sleep infinity >/dev/null 2>&1"
ip link set veth3f2a1c9 up
