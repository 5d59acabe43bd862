# Default values of ferrolb. docs/values.md describes every key. Unknown keys are rejected.
# Values for MetalLB's chart work unchanged, except for the image names.
# An upgrade fails if it lacks a value that decides who announces, or that protects something. Such values are null here, so that a
# forgotten value differs from a chosen one. See "Forgotten values" in docs/install.md.

# --- Addresses and routes ----------------------------------------------------------------------------------------------
# Define pools, advertisements and peers here, as custom resources (metallb.io), or in both places.
# The chart stores passwords in Secrets. To remove a list that is in use, set it to [].

# Each entry has a name, optional labels, and the fields of the custom resource's spec.
ipAddressPools: null
# - name: default
#   addresses: [192.0.2.10-192.0.2.99]
l2Advertisements: null
# - name: default
#   ipAddressPools: [default]
bgpAdvertisements: null
bgpPeers: null
communities: null
bfdProfiles: null
# Additional BGP settings: BGPAdvertisementOptions and BGPPeerOptions (ferrolb.io).
bgpAdvertisementOptions: null
bgpPeerOptions: null

# Configuration in the legacy format of MetalLB before 0.13.
configInline: null
# address-pools:
#   - name: default
#     protocol: layer2
#     addresses: [192.0.2.10-192.0.2.99]

# In returnPath and routeDistribution, a feature that is null is not set up, and only false removes it.

# Send replies through the interface on which the request arrived. See docs/several-networks.md.
returnPath:
  # Grants speakers the capability NET_ADMIN.
  enabled: null
  # The router of each network and address family, such as [192.0.2.1, "2001:db8:2::1", "fe80::1%eth1"]; at most 15.
  gateways: null
  # The four adjacent bits that ferrolb uses in the packet mark and the connection mark. Default: "0xf0".
  mask: null

# Install routes to the pods of all nodes, replacing BIRD, flanneld or static routes. See docs/routes.md.
routeDistribution:
  enabled: null
  # mesh: BGP between all nodes. host-gw: without BGP, for nodes on one link.
  mode: mesh
  asNumber: 64512
  port: 179
  # A Secret of type kubernetes.io/basic-auth with the password of the sessions between nodes.
  passwordSecret: null
  # Labels that select route reflectors. They replace ferrolb.io/route-reflector, which a kubelet can set on its own Node.
  # reflectorNodeSelector: {node-restriction.kubernetes.io/route-reflector: "true"}
  # Also write the CNI configuration and masquerade, replacing Flannel or kube-router. See docs/pod-network.md.
  podNetwork:
    enabled: null
    # Default: 0, the MTU of the link with the node's InternalIP.
    mtu: null
    # Default: true.
    masquerade: null
    # A list of networks that see the addresses of pods.
    masqueradeExceptions: null
    # The container runtime's CNI directories on the nodes. Defaults: /etc/cni/net.d and /opt/cni/bin.
    cniConfDir: null
    cniBinDir: null
    # Accept that nothing enforces NetworkPolicies. Otherwise, such policies are the fault policyNotEnforced.
    acceptUnenforcedPolicies: false
  # Set to calico to replace Calico's BIRD. Calico's resources then replace the settings above, except enabled. See docs/calico.md.
  compat: null
  # With compat, replace BIRD only on nodes with the label ferrolb.io/bgp-daemon=ferrolb.
  labelledNodesOnly: null
  # During `helm uninstall`, run a Job that removes the routes before the speakers stop.
  removeOnUninstall: true

# --- Workloads ---------------------------------------------------------------------------------------------------------
image:
  repository: ferrolb
  # If empty, the chart's appVersion is used.
  tag: ""
  digest: ""
  pullPolicy: ""
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""

# Serve only Services of this class. If empty, ferrolb serves Services without a class.
loadBalancerClass: null

rbac:
  create: true

openshift:
  # Let OpenShift choose the controllers' user ID, and let speakers use the SecurityContextConstraints "privileged".
  enabled: false

controller:
  enabled: true
  # The leader assigns addresses. All replicas serve webhooks.
  replicas: 2
  logLevel: info
  # enabled, disabled, or onlywebhook
  webhookMode: enabled
  image:
    repository: ""
    tag: ""
    pullPolicy: ""
  strategy:
    type: RollingUpdate
  revisionHistoryLimit: 3
  # Disabled by default, because it would block a drain if only one node can run controllers.
  podDisruptionBudget:
    enabled: false
    maxUnavailable: 1
  serviceAccount:
    create: true
    name: ""
    annotations: {}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65534
    runAsGroup: 65534
    fsGroup: 65534
    seccompProfile:
      type: RuntimeDefault
  resources:
    requests:
      cpu: 20m
      memory: 32Mi
  nodeSelector: null
  tolerations: null
  # If empty, replicas run on different nodes where the cluster has enough.
  topologySpreadConstraints: []
  affinity: null
  priorityClassName: system-cluster-critical
  runtimeClassName: ""
  podAnnotations: {}
  labels: {}
  livenessProbe:
    enabled: true
    port: 17472
    failureThreshold: 3
    initialDelaySeconds: 10
    periodSeconds: 10
    successThreshold: 1
    timeoutSeconds: 1
  readinessProbe:
    enabled: true
    failureThreshold: 3
    initialDelaySeconds: 0
    periodSeconds: 2
    successThreshold: 1
    timeoutSeconds: 1
  extraArgs: []
  extraContainers: []

speaker:
  enabled: true
  logLevel: info
  # How the owner of an address is chosen: balanced, or metallb (as MetalLB does it).
  strategy: balanced
  # During a network partition: available (the default: every side announces), or quorum (only the majority).
  partitionPolicy: null
  # With the strategy balanced, move addresses away from nodes that own more than their share.
  rebalance: false
  # Seconds between repeated announcements. 0 sends only the initial burst.
  gratuitousARPInterval: 60
  # Announce a new address even if another host answers for it.
  announceInUse: false
  # What follows when a node fails its own checks: move (addresses leave it), report or off.
  checks: move
  # Record the inputs and decisions of each speaker in its pod, at /var/lib/ferrolb/record.
  record: false
  # Keep established connections when an address moves. Grants speakers the capability NET_ADMIN.
  keepConnections: true
  tunnel:
    # Forward those connections through a VXLAN tunnel, if nodes are in several subnets or switches filter source addresses.
    enabled: false
    # UDP port of the tunnel.
    port: 7948
  # Answer ping for Service addresses. true grants NET_ADMIN. With null, ping works only if another setting grants NET_ADMIN.
  ping: null
  # Announce from nodes labelled node.kubernetes.io/exclude-from-external-load-balancers, too.
  ignoreExcludeLB: null
  bfd:
    # Real-time priority for BFD, gossip and ARP (capability SYS_NICE), as for BFD intervals below 300 ms: see docs/bfd.md.
    realtime: false
  bgp:
    # Let speakers listen on port 179 (capability NET_BIND_SERVICE), for peers whose connectionMode is Passive or Both.
    listen: false
    # Write one ServiceBGPStatus per Service and node. If false, each node lists its Services in one NodeBGPStatus.
    serviceStatuses: true
  # Watch NodeSummaries instead of all Nodes. This reduces the API server's load in large clusters.
  nodeSummaries: false
  # If empty, the UID of the namespace kube-system is used.
  clusterId: ""
  gossip:
    # How fast a crash is detected, and how long a node may stall: fast, default, relaxed or safe.
    profile: ""
    # Your own Secret with the gossip encryption keys. If empty, the controller creates a Secret, and never overwrites it.
    existingSecret: null
    existingSecretKey: keys
  # Name of MetalLB's memberlist Secret, to keep using its key. The Secret is created if it is missing.
  secretName: null
  memberlist:
    enabled: true
    mlBindPort: 7946
    mlBindAddrOverride: ""
    mlSecretKeyPath: /etc/ml_secret_key
  excludeInterfaces:
    # Do not announce on container and tunnel interfaces.
    enabled: true
    # Regular expressions that replace the built-in list.
    patterns: null
  # Default: true.
  tolerateMaster: null
  terminationGracePeriodSeconds: 5
  image:
    repository: ""
    tag: ""
    pullPolicy: ""
  updateStrategy:
    type: RollingUpdate
  revisionHistoryLimit: 3
  serviceAccount:
    create: true
    name: ""
    annotations: {}
  securityContext:
    seccompProfile:
      type: RuntimeDefault
  resources:
    requests:
      cpu: 100m
      memory: 32Mi
  nodeSelector: null
  tolerations: null
  affinity: null
  priorityClassName: system-node-critical
  runtimeClassName: ""
  podAnnotations: {}
  labels: {}
  livenessProbe:
    enabled: true
    port: 17472
    failureThreshold: 3
    initialDelaySeconds: 10
    periodSeconds: 10
    successThreshold: 1
    timeoutSeconds: 1
  readinessProbe:
    enabled: true
    failureThreshold: 3
    initialDelaySeconds: 0
    periodSeconds: 2
    successThreshold: 1
    timeoutSeconds: 1
  startupProbe:
    enabled: true
    failureThreshold: 60
    periodSeconds: 1
  extraArgs: []
  extraContainers: []

nodeFailure:
  # The connections that avoid dead or unreachable pods: external, all or none. Unset: external, if the speaker has NET_ADMIN.
  avoidEndpoints: null
  # Reset these connections when their pod's node has been dead for this long. 0: never.
  # Unset: 10 for clients that send, and idle ones wait until Kubernetes has given the pod up.
  resetAfterSeconds: null
  # Await a silent node for this long where replacing it would end sessions, at most 5. With 0, a cordon moves such addresses too.
  moveAfterSeconds: 5
  # Take the pods of a dead node out of service in about one second instead of 50 s. First read the risks in docs/ingress.md.
  failEndpoints: false
  # Act only if at most this percentage of nodes is unavailable, including the failed node. One node is always allowed.
  maxUnavailable: 34

crds:
  enabled: true
  validationFailurePolicy: Fail

# TLS settings for metrics and webhooks. Empty values select the built-in defaults.
tls:
  minVersion: ""
  cipherSuites: ""
  curvePreferences: ""
  # Secrets with tls.crt and tls.key for metrics. If empty, the certificates are self-signed.
  controllerMetricsTLSSecret: ""
  speakerMetricsTLSSecret: ""

# --- Monitoring --------------------------------------------------------------------------------------------------------
prometheus:
  scrapeAnnotations: false
  # HTTPS port. Clients need permission to get /metrics. 0 disables metrics.
  metricsPort: 9120
  rbacPrometheus: true
  # ServiceAccount and namespace of Prometheus. Required if a monitor and rbacPrometheus are enabled.
  serviceAccount: ""
  namespace: ""
  podMonitor:
    enabled: false
    additionalLabels: {}
    annotations: {}
    jobLabel: app.kubernetes.io/name
    interval:
    metricRelabelings: []
    relabelings: []
    tlsConfig:
      insecureSkipVerify: true
  serviceMonitor:
    enabled: false
    speaker:
      additionalLabels: {}
      annotations: {}
      tlsConfig:
        insecureSkipVerify: true
    controller:
      additionalLabels: {}
      annotations: {}
      tlsConfig:
        insecureSkipVerify: true
    jobLabel: app.kubernetes.io/name
    interval:
    metricRelabelings: []
    relabelings: []
  prometheusRule:
    enabled: false
    additionalLabels: {}
    annotations: {}
    staleConfig:
      enabled: true
      labels:
        severity: warning
    configNotLoaded:
      enabled: true
      labels:
        severity: warning
    addressPoolExhausted:
      enabled: true
      labels:
        severity: critical
      excludePools: ""
    addressPoolUsage:
      enabled: true
      thresholds:
        - percent: 75
          labels:
            severity: warning
        - percent: 85
          labels:
            severity: warning
        - percent: 95
          labels:
            severity: critical
      excludePools: ""
    bgpSessionDown:
      enabled: true
      labels:
        severity: critical
    bfdSessionDown:
      enabled: true
      labels:
        severity: warning
    addressInUse:
      enabled: true
      labels:
        severity: critical
    servicesPending:
      enabled: true
      labels:
        severity: warning
    addressesUnannounced:
      enabled: true
      labels:
        severity: critical
    noLeader:
      enabled: true
      labels:
        severity: critical
    servicesRefused:
      enabled: true
      labels:
        severity: warning
    memberFlapping:
      enabled: true
      labels:
        severity: warning
    membersDisagree:
      enabled: true
      labels:
        severity: critical
    standstill:
      enabled: true
      labels:
        severity: warning
    fault:
      enabled: true
      labels:
        severity: warning
    watchesFail:
      enabled: true
      labels:
        severity: warning
    # With routeDistribution.enabled.
    podsUnreachable:
      enabled: true
      labels:
        severity: critical
    speakerMissing:
      enabled: true
      labels:
        severity: warning
    extraAlerts: []

grafana:
  dashboards:
    enabled: false
    # If empty, the release's namespace is used.
    namespace: ""
    labels:
      grafana_dashboard: "1"
    annotations: {}

networkpolicies:
  enabled: null
  defaultDeny: null
  apiPort: 6443
