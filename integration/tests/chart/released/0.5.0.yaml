# The defaults of the chart of release 0.5.0.
ipAddressPools: null
l2Advertisements: null
bgpAdvertisements: null
bgpPeers: null
communities: []
bfdProfiles: []
bgpAdvertisementOptions: []
bgpPeerOptions: []
configInline: null
returnPath:
  enabled: null
  gateways: null
  mask: null
routeDistribution:
  enabled: null
  mode: mesh
  asNumber: 64512
  port: 179
  passwordSecret: ""
  podNetwork:
    enabled: null
    mtu: null
    masquerade: null
    masqueradeExceptions: null
    cniConfDir: null
    cniBinDir: null
  compat: null
  labelledNodesOnly: null
  removeOnUninstall: true
image:
  repository: ferrolb
  tag: ""
  digest: ""
  pullPolicy: ""
imagePullSecrets: []
nameOverride: ""
fullnameOverride: ""
loadBalancerClass: null
rbac:
  create: true
openshift:
  enabled: false
controller:
  enabled: true
  replicas: 2
  logLevel: info
  webhookMode: enabled
  image:
    repository: ""
    tag: ""
    pullPolicy: ""
  strategy:
    type: RollingUpdate
  revisionHistoryLimit: 3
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
  nodeSelector: {}
  tolerations: []
  topologySpreadConstraints: []
  affinity: {}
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
  strategy: balanced
  partitionPolicy: available
  rebalance: false
  gratuitousARPInterval: 60
  announceInUse: false
  checks: move
  record: false
  keepConnections: true
  tunnel:
    enabled: false
    port: 7948
  ping: null
  ignoreExcludeLB: false
  bfd:
    realtime: false
  bgp:
    listen: false
    serviceStatuses: true
  nodeSummaries: false
  clusterId: ""
  gossip:
    profile: ""
    existingSecret: ""
    existingSecretKey: keys
  secretName: ""
  memberlist:
    enabled: true
    mlBindPort: 7946
    mlBindAddrOverride: ""
    mlSecretKeyPath: /etc/ml_secret_key
  excludeInterfaces:
    enabled: true
    patterns: []
  tolerateMaster: true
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
  nodeSelector: {}
  tolerations: []
  affinity: {}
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
  avoidEndpoints: null
  resetAfterSeconds: 10
  failEndpoints: false
  maxUnavailable: 34
crds:
  enabled: true
  validationFailurePolicy: Fail
tls:
  minVersion: ""
  cipherSuites: ""
  curvePreferences: ""
  controllerMetricsTLSSecret: ""
  speakerMetricsTLSSecret: ""
prometheus:
  scrapeAnnotations: false
  metricsPort: 9120
  rbacPrometheus: true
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
    namespace: ""
    labels:
      grafana_dashboard: "1"
    annotations: {}
networkpolicies:
  enabled: false
  defaultDeny: false
  apiPort: 6443
