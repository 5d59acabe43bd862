# With these values ferrolb behaves as MetalLB does: speakers have no NET_ADMIN, and put no table or device on a node.
# docs/metallb.md has the order in which to turn the rest on.
speaker:
  checks: "off"
  keepConnections: false
  strategy: metallb
nodeFailure:
  avoidEndpoints: none
