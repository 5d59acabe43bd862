# The keys that MetalLB's charts 0.12 to 0.15 have and 0.16 has not, and those that their values.yaml offers in comments.
existingConfigMap: metallb-config
configInline: {}
psp: {create: true}
prometheus:
  metricsPort: 7472
  secureMetricsPort: 9120
  controllerMetricsTLSSecret: ""
  speakerMetricsTLSSecret: ""
  rbacProxy: {repository: registry.example/kube-rbac-proxy, tag: v0.12.0, pullPolicy: null}
controller:
  command: /controller
  tlsMinVersion: VersionTLS12
  tlsCipherSuites: ""
speaker:
  command: /usr/local/bin/speaker
  frr: {enabled: true, metricsPort: 7473, secureMetricsPort: 9121}
