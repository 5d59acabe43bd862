"""Felix's part: tunnel devices, the routes of the pools that are not BIRD's, and an empty chain for the policies."""

import json
import subprocess
import time
from collections.abc import Iterator
from ipaddress import IPv4Address
from pathlib import Path

from .release import FELIX_ROUTES_IPIP
from .state import Node, State

# Device and VNI by encapsulation. tunl0 is a VXLAN device too, since not every kernel has IP-in-IP.
TUNNELS = {"IPIP": ("tunl0", 4), "VXLAN": ("vxlan.calico", 4096)}
PROTOCOL = "80"
# Time after which Felix repairs what another program has changed, in seconds.
RESYNC = 90


def tunnel_annotation(encapsulation: str) -> str:
    return f"projectcalico.org/IPv4{encapsulation}TunnelAddr"


class Felix:
    """The writer of a node's tunnels and routes."""

    def __init__(self) -> None:
        self._applied: list[str] = []
        self._next_resync = 0.0

    def reconcile(self, state: State) -> None:
        routes = dict(_routes(state))
        commands = [*_tunnels(state), *(f"ip route replace {route} proto {PROTOCOL}" for route in routes.values())]
        commands += _underlay_filter(state)
        commands.append("nft add table ip calico; add chain ip calico filter-cali-to-wl-dispatch")
        if commands == self._applied and time.monotonic() < self._next_resync:
            return
        self._applied = commands
        self._next_resync = time.monotonic() + RESYNC

        _create_devices(state)
        for command in commands:
            _run(command)
        for route in json.loads(_run(f"ip -json route show proto {PROTOCOL}")):
            if route["dst"] not in routes:
                _run(f"ip route flush {route['dst']} proto {PROTOCOL}")
        owns_ipip = any(pool.encapsulation == "IPIP" and state.is_routed_by_felix(pool) for pool in state.pools())
        if owns_ipip and state.release >= FELIX_ROUTES_IPIP:
            _run("ip route flush dev tunl0 proto bird")


def _run(command: str) -> str:
    return subprocess.check_output(command.split(), text=True)


def _encapsulations(state: State) -> list[str]:
    return sorted(TUNNELS.keys() & {pool.encapsulation for pool in state.pools()})


def _mac(address: IPv4Address) -> str:
    return "66:00:" + address.packed.hex(":")


def _tunnel_address(state: State, node: Node, encapsulation: str) -> str | None:
    annotations: dict[str, str] = state.objects["nodes"][node.name]["metadata"]["annotations"]
    return annotations.get(tunnel_annotation(encapsulation))


def _next_hop(state: State, node: Node, encapsulation: str) -> str:
    in_tunnel = _tunnel_address(state, node, encapsulation) if encapsulation == "VXLAN" else None
    return in_tunnel or str(node.address)


def _create_devices(state: State) -> None:
    local = state.local_node().address
    for encapsulation in _encapsulations(state):
        device, vni = TUNNELS[encapsulation]
        if not Path("/sys/class/net", device).exists():
            tunnel = f"vxlan id {vni} local {local} dstport 4789 nolearning"
            _run(f"ip link add {device} up address {_mac(local)} mtu 1450 type {tunnel}")


def _tunnels(state: State) -> Iterator[str]:
    for encapsulation in _encapsulations(state):
        device, _ = TUNNELS[encapsulation]
        if address := _tunnel_address(state, state.local_node(), encapsulation):
            yield f"ip address replace {address}/32 dev {device}"
        for node in state.other_nodes():
            mac = _mac(node.address)
            yield f"bridge fdb replace {mac} dev {device} dst {node.address}"
            yield f"ip neighbour replace {_next_hop(state, node, encapsulation)} lladdr {mac} dev {device}"
            if encapsulation == "IPIP":
                # Lets the kernel accept BIRD's routes, which lack `onlink` at first. No packet reaches this table.
                yield f"ip route replace {node.address} dev {device} table default"


def _routes(state: State) -> Iterator[tuple[str, str]]:
    """The prefixes that Felix routes, each with its route."""
    for pool in filter(state.is_routed_by_felix, state.pools()):
        device = f"dev {TUNNELS[pool.encapsulation][0]} onlink" if pool.encapsulation in TUNNELS else ""
        for node in state.nodes():
            for block in filter(pool.cidr.supernet_of, state.blocks(node)):
                if node.name == state.node_name:
                    yield str(block), f"blackhole {block}"
                else:
                    yield str(block), f"{block} via {_next_hop(state, node, pool.encapsulation)} {device}"


def _underlay_filter(state: State) -> list[str]:
    """Drops packets between pods that lack their pool's encapsulation, as a network that needs the tunnel would."""
    chain = "ip underlay prerouting"
    rules = ["add table ip underlay", f"add chain {chain} {{ type filter hook prerouting priority raw; }}"]
    rules.append(f"flush chain {chain}")
    for pool in state.pools():
        if pool.encapsulation in TUNNELS:
            rules.append(f"add rule {chain} iifname eth0 ip saddr {pool.cidr} ip daddr {pool.cidr} drop")
    return ["nft " + "; ".join(rules)]
