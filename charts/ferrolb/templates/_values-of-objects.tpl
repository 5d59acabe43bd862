{{/*
The values that the installed objects show, by path, as JSON. They stand in for the record, which charts before 0.6.0 and
`helm template` do not write. Each guarded value is among them or in the ConfigMap, unless it has no effect.
*/}}
{{- define "ferrolb.valuesOfObjects" -}}
{{- $namespace := .Release.Namespace }}
{{- $name := include "ferrolb.fullname" . }}
{{- $defaults := .Files.Get "files/default-values.yaml" | fromYaml }}
{{- $speakers := lookup "apps/v1" "DaemonSet" $namespace (print $name "-speaker") }}
{{- $controllers := lookup "apps/v1" "Deployment" $namespace (print $name "-controller") }}
{{- $values := dict }}

{{- $annotations := dig "metadata" "annotations" dict $speakers }}
{{- $mode := get $annotations "ferrolb.io/route-distribution" }}
{{- $_ := set $values "routeDistribution.enabled" (ne $mode "") }}
{{- $_ := set $values "routeDistribution.compat" (ternary $mode "" (eq $mode "calico")) }}
{{- $_ := set $values "returnPath.enabled" (eq (get $annotations "ferrolb.io/return-path") "true") }}

{{- $settings := dict
  "speaker" (dict
    "--lb-class" "loadBalancerClass"
    "--ignore-exclude-lb" "speaker.ignoreExcludeLB"
    "--partition-policy" "speaker.partitionPolicy"
    "--compat-labelled-nodes-only" "routeDistribution.labelledNodesOnly"
    "--log-level" "speaker.logLevel"
    "--strategy" "speaker.strategy"
    "--rebalance" "speaker.rebalance"
    "--cluster-id" "speaker.clusterId"
    "--gossip-profile" "speaker.gossip.profile"
    "--ml-bindport" "speaker.memberlist.mlBindPort"
    "--ml-bindaddr" "speaker.memberlist.mlBindAddrOverride"
    "--gratuitous-arp-interval" "speaker.gratuitousARPInterval"
    "--announce-in-use" "speaker.announceInUse"
    "--node-summaries" "speaker.nodeSummaries"
    "--fail-endpoints" "nodeFailure.failEndpoints"
    "--port" "prometheus.metricsPort"
    "--tls-min-version" "tls.minVersion"
    "FERROLB_CHECKS" "speaker.checks"
    "FERROLB_KEEP_CONNECTIONS" "speaker.keepConnections"
    "FERROLB_PING" "speaker.ping"
    "FERROLB_AVOID_ENDPOINTS" "nodeFailure.avoidEndpoints"
    "FERROLB_MOVE_AFTER" "nodeFailure.moveAfterSeconds"
    "FERROLB_RESET_AFTER" "nodeFailure.resetAfterSeconds"
  )
  "controller" (dict "--log-level" "controller.logLevel")
}}
{{- $controlPlane := list }}
{{- range list "master" "control-plane" }}
  {{- $controlPlane = append $controlPlane (dict "key" (print "node-role.kubernetes.io/" .) "operator" "Exists" "effect" "NoSchedule") }}
{{- end }}
{{- $notLeft := dict "matchExpressions" (list (dict "key" "ferrolb.io/left-to-metallb" "operator" "DoesNotExist")) }}
{{- $ownAffinity := dict "nodeAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" (list $notLeft))) }}

{{- range $component, $workload := dict "speaker" $speakers "controller" $controllers }}
  {{- with dig "spec" "template" "spec" dict $workload }}
    {{- $container := first .containers }}
    {{- $texts := dict }}
    {{- range $container.env }}{{ $_ := set $texts .name (default "" .value) }}{{ end }}
    {{- range $container.args }}
      {{- if not (has . (default list (index $.Values $component).extraArgs)) }}
        {{- $parts := regexSplit "=" . 2 }}
        {{- $_ := set $texts (first $parts) (ternary (last $parts) true (contains "=" .)) }}
      {{- end }}
    {{- end }}
    {{- /* The default of 0.5.0. */}}
    {{- if eq (get $texts "FERROLB_RESET_AFTER") "10" }}{{ $_ := unset $texts "FERROLB_RESET_AFTER" }}{{ end }}
    {{- range $setting, $path := get $settings $component }}
      {{- if hasKey $texts $setting }}
        {{- $value := get $texts $setting }}
        {{- $_ := set $values $path (ternary (index $defaults $path) $value (eq (toString $value) (index $defaults $path | toString))) }}
      {{- end }}
    {{- end }}

    {{- $selector := deepCopy (default dict .nodeSelector) }}
    {{- if eq (get $selector "kubernetes.io/os") "linux" }}{{ $_ := unset $selector "kubernetes.io/os" }}{{ end }}
    {{- $_ := set $values (print $component ".nodeSelector") $selector }}
    {{- if and .affinity (ne (toJson .affinity) (toJson $ownAffinity)) }}{{ $_ := set $values (print $component ".affinity") .affinity }}{{ end }}

    {{- $tolerations := default list .tolerations }}
    {{- if eq $component "controller" }}
      {{- $own := list }}
      {{- range $tolerations }}
        {{- $isOfChart := and (hasPrefix "node.kubernetes.io/" (get . "key")) (eq (get . "tolerationSeconds" | toString) "15") }}
        {{- if not $isOfChart }}{{ $own = append $own . }}{{ end }}
      {{- end }}
      {{- if hasSuffix (toJson $controlPlane | trimPrefix "[") (toJson $own) }}{{ $own = slice $own 0 (sub (len $own) 2) }}{{ end }}
      {{- $_ := set $values "controller.tolerations" $own }}
    {{- else if not $mode }}
      {{- /* With routes, speakers tolerate every taint. */}}
      {{- $hasControlPlane := hasPrefix (toJson $controlPlane | trimSuffix "]") (toJson $tolerations) }}
      {{- $_ := set $values "speaker.tolerateMaster" $hasControlPlane }}
      {{- $_ := set $values "speaker.tolerations" (slice $tolerations (ternary 2 0 $hasControlPlane)) }}
    {{- end }}

    {{- range .volumes }}
      {{- if eq .name "cni-configuration" }}
        {{- $_ := set $values "routeDistribution.podNetwork.enabled" true }}
        {{- $_ := set $values "routeDistribution.podNetwork.cniConfDir" .hostPath.path }}
      {{- else if eq .name "cni-plugins" }}
        {{- $_ := set $values "routeDistribution.podNetwork.cniBinDir" .hostPath.path }}
      {{- else if and (eq .name "gossip-keys") (ne (.secret).secretName (print $name "-gossip")) }}
        {{- $path := ternary "speaker.secretName" "speaker.gossip.existingSecret" (hasKey $texts "--ml-secret-key-path") }}
        {{- $_ := set $values $path .secret.secretName }}
      {{- else if eq .name "exclude-interfaces" }}
        {{- $file := lookup "v1" "ConfigMap" $namespace .configMap.name | dig "data" "excludel2.yaml" "{}" | fromYaml }}
        {{- $_ := set $values "speaker.excludeInterfaces.patterns" (default list $file.announcedInterfacesToExclude) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if or $speakers $controllers }}
  {{- $deniesAll := not (empty (lookup "networking.k8s.io/v1" "NetworkPolicy" $namespace (print $name "-default-deny"))) }}
  {{- $hasPolicy := not (empty (lookup "networking.k8s.io/v1" "NetworkPolicy" $namespace (print $name "-controller"))) }}
  {{- $_ := set $values "networkpolicies.enabled" (or $deniesAll $hasPolicy) }}
  {{- $_ := set $values "networkpolicies.defaultDeny" $deniesAll }}
{{- end }}
{{- toJson $values }}
{{- end }}
