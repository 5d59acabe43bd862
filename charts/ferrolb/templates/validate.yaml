{{- /*
What the schema cannot say. All errors are reported at once.
*/}}
{{- $wrong := list }}
{{- range $place := list "image" "controller.image" "speaker.image" }}
{{- $repository := $.Values.image.repository }}
{{- if ne $place "image" }}
{{- $repository = (default dict (index $.Values (trimSuffix ".image" $place)).image).repository }}
{{- end }}
{{- if regexMatch "(^|/)(metallb|metallb-io|frrouting)/|(^|/)metallb-(controller|speaker)(:|@|$)" (default "" $repository) }}
{{- $wrong = append $wrong (printf "%s.repository: %s is MetalLB's image, and this is ferrolb's chart; remove %s from your values, or name ferrolb's image there" $place $repository $place) }}
{{- end }}
{{- if ne $place "image" }}
{{- $image := default dict (index $.Values (trimSuffix ".image" $place)).image }}
{{- if and (not $image.repository) (regexMatch "^v0\\.(9|1[0-9])\\." (toString $image.tag)) }}
{{- $wrong = append $wrong (printf "%s.tag: %s is a version of MetalLB, and this is ferrolb's chart; remove %s from your values" $place $image.tag $place) }}
{{- end }}
{{- end }}
{{- end }}
{{- $prometheus := .Values.prometheus }}
{{- $monitored := or $prometheus.podMonitor.enabled $prometheus.serviceMonitor.enabled }}
{{- if and $prometheus.podMonitor.enabled $prometheus.serviceMonitor.enabled }}
{{- $wrong = append $wrong "prometheus.podMonitor.enabled and prometheus.serviceMonitor.enabled: everything would be counted twice; keep one of them" }}
{{- end }}
{{- if and $monitored $prometheus.rbacPrometheus .Values.rbac.create (not (and $prometheus.serviceAccount $prometheus.namespace)) }}
{{- $wrong = append $wrong "prometheus.serviceAccount and prometheus.namespace: name Prometheus' ServiceAccount, so that it may list what the monitors look for; or set prometheus.rbacPrometheus to false" }}
{{- end }}
{{- if and $monitored (not $prometheus.metricsPort) }}
{{- $wrong = append $wrong "prometheus.metricsPort: 0 leaves the monitors nothing to scrape; set a port, or remove the monitors" }}
{{- end }}
{{- if and .Values.speaker.secretName .Values.speaker.gossip.existingSecret }}
{{- $wrong = append $wrong "speaker.secretName and speaker.gossip.existingSecret: both name the Secret with the gossip encryption keys; keep one of them" }}
{{- end }}
{{- if and .Values.tls.cipherSuites (ne .Values.tls.minVersion "VersionTLS12") }}
{{- $wrong = append $wrong "tls.cipherSuites: only TLS 1.2 has suites to choose from; set tls.minVersion to VersionTLS12, or remove it" }}
{{- end }}
{{- range $component := list "controller" "speaker" }}
{{- $values := index $.Values $component }}
{{- if and $values.enabled (eq (int $values.livenessProbe.port) (int $prometheus.metricsPort)) }}
{{- $wrong = append $wrong (printf "%s.livenessProbe.port: %v is the port of the metrics already" $component $prometheus.metricsPort) }}
{{- end }}
{{- end }}
{{- with .Values.speaker }}
{{- if and .tunnel .tunnel.enabled (eq (int .tunnel.port) (int .memberlist.mlBindPort)) }}
{{- $wrong = append $wrong (printf "speaker.tunnel.port: %v is the port of gossip already; choose another one" .tunnel.port) }}
{{- end }}
{{- end }}
{{- if eq (int .Values.controller.replicas) 0 }}
{{- $wrong = append $wrong "controller.replicas: 0 assigns no addresses; set controller.enabled to false if that is intended" }}
{{- end }}
{{- /* A speaker that starts with a wrong value would announce nothing. */}}
{{- $octet := "(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])" }}
{{- $address := printf "^((%s[.]){3}%s|[0-9a-f]{1,4}(:[0-9a-f]{0,4}){2,7})(%%[^ /]{1,15})?$" $octet $octet }}
{{- range .Values.returnPath.gateways }}
{{- if or (not (regexMatch $address (lower .))) (regexMatch "^fe80:[^%]*$" (lower .)) }}
{{- $wrong = append $wrong (printf "returnPath.gateways: %q must be an address such as 192.0.2.1, and a link-local one needs its interface, as in fe80::1%%eth1" .) }}
{{- end }}
{{- end }}
{{- if and .Values.returnPath.gateways (not (kindIs "bool" .Values.returnPath.enabled)) }}
{{- $wrong = append $wrong "returnPath.enabled: must be set to true (use the gateways) or false" }}
{{- end }}
{{- if not (regexMatch "^((f|1e|3c|78)(0?|0{4,6})|(f|1e|3c)00|f0{7})$" (printf "%x" (int64 .Values.returnPath.mask))) }}
{{- $wrong = append $wrong "returnPath.mask must have four adjacent bits, such as 0xf0, and none of Kubernetes' bits 0xc000" }}
{{- end }}
{{- with .Values.routeDistribution.podNetwork }}
{{- if and .mtu (lt (int .mtu) 1280) }}
{{- $wrong = append $wrong "routeDistribution.podNetwork.mtu: must be at least 1280, or 0 for the MTU of the node's link" }}
{{- end }}
{{- $network := printf "^((%s[.]){3}%s(/([12]?[0-9]|3[0-2]))?|[0-9a-f]*(:[0-9a-f.]*){2,7}(/([0-9]{1,2}|1[01][0-9]|12[0-8]))?)$" $octet $octet }}
{{- range .masqueradeExceptions }}
{{- if not (regexMatch $network (lower (trim .))) }}
{{- $wrong = append $wrong (printf "routeDistribution.podNetwork.masqueradeExceptions: %q must be an address or a network, such as 10.0.0.0/8" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* The webhook does not see passwords. */}}
{{- range $key, $peers := dict "bgpPeers" .Values.bgpPeers "configInline.peers" (default dict .Values.configInline).peers }}
{{- range $index, $peer := $peers }}
{{- if gt (len (default "" $peer.password)) 80 }}
{{- $wrong = append $wrong (printf "%s[%d].password: must have at most 80 octets (RFC 2385)" $key $index) }}
{{- end }}
{{- if and $peer.password (or ($peer.passwordSecret).name (index $peer "password-secret")) }}
{{- $wrong = append $wrong (printf "%s[%d].password: the peer has a Secret with a password too; keep one of them" $key $index) }}
{{- end }}
{{- end }}
{{- end }}
{{- if $wrong }}
{{- fail (printf "the values cannot be used:\n- %s\n" (join "\n- " $wrong)) }}
{{- end }}
