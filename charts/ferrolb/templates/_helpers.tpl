{{/* Names, labels and other parts that several templates share. */}}

{{- define "ferrolb.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* What every object's name begins with: the release's name, with the chart's behind it unless it is in there. */}}
{{- define "ferrolb.fullname" -}}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride | trunc 50 | trimSuffix "-" }}
{{- else if contains (include "ferrolb.name" .) .Release.Name }}
{{- .Release.Name | trunc 50 | trimSuffix "-" }}
{{- else }}
{{- printf "%s-%s" .Release.Name (include "ferrolb.name" .) | trunc 50 | trimSuffix "-" }}
{{- end }}
{{- end }}

{{- define "ferrolb.selectorLabels" -}}
app.kubernetes.io/name: {{ include "ferrolb.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "ferrolb.labels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{ include "ferrolb.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* dict "root" $ "component" "speaker" */}}
{{- define "ferrolb.serviceAccountName" -}}
{{- $account := (index .root.Values .component).serviceAccount }}
{{- if $account.create }}
{{- default (printf "%s-%s" (include "ferrolb.fullname" .root) .component) $account.name }}
{{- else }}
{{- default "default" $account.name }}
{{- end }}
{{- end }}

{{/* The image of a component: what `image` says, unless the component says otherwise. */}}
{{- define "ferrolb.image" -}}
{{- $common := .root.Values.image }}
{{- $own := default dict (index .root.Values .component).image }}
{{- $repository := default $common.repository $own.repository }}
{{- if and $common.digest (not $own.repository) (not $own.tag) }}
{{- printf "%s@%s" $repository $common.digest }}
{{- else }}
{{- printf "%s:%s" $repository (default (default .root.Chart.AppVersion $common.tag) $own.tag | toString) }}
{{- end }}
{{- end }}

{{- define "ferrolb.pullPolicy" -}}
{{- default (default "" .root.Values.image.pullPolicy) (default dict (index .root.Values .component).image).pullPolicy }}
{{- end }}

{{/* Pod labels that values cannot override. */}}
{{- define "ferrolb.componentLabels" -}}
{{ include "ferrolb.selectorLabels" .root }}
app.kubernetes.io/component: {{ .component }}
{{- end }}

{{- define "ferrolb.podAnnotations" -}}
{{- $annotations := dict }}
{{- if and .root.Values.prometheus.scrapeAnnotations .root.Values.prometheus.metricsPort }}
{{- $_ := set $annotations "prometheus.io/scrape" "true" }}
{{- $_ := set $annotations "prometheus.io/scheme" "https" }}
{{- $_ := set $annotations "prometheus.io/port" (toString .root.Values.prometheus.metricsPort) }}
{{- end }}
{{- $annotations = mergeOverwrite $annotations (default dict (index .root.Values .component).podAnnotations) }}
{{- if $annotations }}
{{- toYaml $annotations }}
{{- end }}
{{- end }}

{{/* Flags that both binaries have. */}}
{{- define "ferrolb.commonArgs" -}}
{{- $values := .root.Values }}
- --log-level={{ (index $values .component).logLevel }}
- --port={{ $values.prometheus.metricsPort }}
- --health-probe-port={{ (index $values .component).livenessProbe.port }}
{{- with $values.loadBalancerClass }}
- {{ printf "--lb-class=%s" . | quote }}
{{- end }}
{{- $tls := include "ferrolb.tls" . | fromYaml }}
{{- with $tls.minVersion }}
- --tls-min-version={{ . }}
{{- end }}
{{- with $tls.cipherSuites }}
- {{ printf "--tls-cipher-suites=%s" . | quote }}
{{- end }}
{{- with $values.tls.curvePreferences }}
- {{ printf "--tls-curve-preferences=%s" . | quote }}
{{- end }}
{{- if include "ferrolb.metricsSecret" . }}
- --metrics-cert-dir=/etc/metrics
{{- end }}
{{- end }}

{{/*
The oldest version of TLS and the cipher suites of a component. `tls` takes precedence over controller.tlsMinVersion and
controller.tlsCipherSuites of MetalLB's charts 0.14 and 0.15 (values.yaml of 0.14.8). Their default is TLS 1.2, and under TLS 1.3 the
suites have no effect. Go's suites without forward secrecy or AEAD are `dropped`, since the programs would not start with them.
*/}}
{{- define "ferrolb.tls" -}}
{{- $own := index .root.Values .component }}
{{- $version := .root.Values.tls.minVersion }}
{{- if and (not $version) (or $own.tlsMinVersion $own.tlsCipherSuites) }}
{{- $version = ternary "VersionTLS13" "VersionTLS12" (eq (toString $own.tlsMinVersion) "VersionTLS13") }}
{{- end }}
{{- $suites := .root.Values.tls.cipherSuites }}
{{- if and (not $suites) (eq (toString $version) "VersionTLS12") }}
{{- $suites = $own.tlsCipherSuites }}
{{- end }}
{{- $kept := list }}
{{- $dropped := list }}
{{- range default "" $suites | nospace | splitList "," | compact }}
{{- if regexMatch "^TLS_RSA_|_CBC_|_RC4_" . }}{{ $dropped = append $dropped . }}{{ else }}{{ $kept = append $kept . }}{{ end }}
{{- end }}
{{- if and $dropped (not $kept) }}
{{- fail (printf "cipher suites: none of %s is available; add one with ECDHE and GCM or CHACHA20, or remove the value" $suites) }}
{{- end }}
{{- dict "minVersion" $version "cipherSuites" (join "," $kept) "dropped" $dropped | toYaml }}
{{- end }}

{{/* The program of a component. In an image of MetalLB, the programs are called controller and speaker. */}}
{{- define "ferrolb.command" -}}
{{- $command := (index .root.Values .component).command }}
{{- if or (not $command) (eq (base (toString $command)) .component) }}
{{- printf "/usr/local/bin/ferrolb-%s" .component }}
{{- else }}
{{- $command }}
{{- end }}
{{- end }}

{{/* A quantity of Kubernetes as a plain number: "50m" is 0.05. */}}
{{- define "ferrolb.quantity" -}}
{{- $factors := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $suffix := regexFind "[a-zA-Z]*$" (toString .) }}
{{- mulf (trimSuffix $suffix (toString .) | float64) (index $factors $suffix) }}
{{- end }}

{{/* Resources of a container. Kubernetes rejects a request above its limit, so a low limit lowers the default request. */}}
{{- define "ferrolb.resources" -}}
{{- $resources := deepCopy . }}
{{- range $name, $request := $resources.requests }}
{{- $limit := index (default dict $resources.limits) $name }}
{{- if and $limit (lt (include "ferrolb.quantity" $limit | float64) (include "ferrolb.quantity" $request | float64)) }}
{{- $_ := set $resources.requests $name $limit }}
{{- end }}
{{- end }}
{{- toYaml $resources }}
{{- end }}

{{/* The Secret with the certificate of the metrics, under its name or the one it had. */}}
{{- define "ferrolb.metricsSecret" -}}
{{- $key := printf "%sMetricsTLSSecret" .component }}
{{- default (default "" (index .root.Values.prometheus $key)) (index .root.Values.tls $key) }}
{{- end }}

{{/* Flags of the user's own: of a flag that is repeated the last counts. */}}
{{- define "ferrolb.extraArgs" -}}
{{- range (index .root.Values .component).extraArgs }}
- {{ . | quote }}
{{- end }}
{{- end }}

{{/* dict "probe" $values "path" "/healthz" "port" 17472 "host" "127.0.0.1" */}}
{{- define "ferrolb.probe" -}}
httpGet:
  path: {{ .path }}
  port: {{ .port }}
  {{- with .host }}
  host: {{ . }}
  {{- end }}
{{ toYaml (omit .probe "enabled" "port") }}
{{- end }}

{{/* Whether the values have pools, advertisements or peers. */}}
{{- define "ferrolb.hasConfiguration" -}}
{{- $values := .Values }}
{{- $found := not (empty .Values.configInline) }}
{{- range list "ipAddressPools" "l2Advertisements" "bgpAdvertisements" "bgpAdvertisementOptions" "bgpPeers" "bgpPeerOptions" "communities" "bfdProfiles" }}
{{- if index $values . }}
{{- $found = true }}
{{- end }}
{{- end }}
{{- if $found }}true{{ end }}
{{- end }}

{{/* Replaces each password of a peer in `values` by the name of a Secret, and adds name and password to `secrets`. */}}
{{- define "ferrolb.movePasswords" -}}
{{- $prefix := include "ferrolb.fullname" .root }}
{{- range $peer := .values.bgpPeers }}
  {{- with $peer.password }}
    {{- $name := printf "%s-peer-%s" $prefix $peer.name }}
    {{- $_ := set $.secrets $name . }}
    {{- $_ := set (unset $peer "password") "passwordSecret" (dict "name" $name) }}
  {{- end }}
{{- end }}
{{- range $index, $peer := (default dict .values.configInline).peers }}
  {{- with $peer.password }}
    {{- $name := printf "%s-inline-peer-%d" $prefix (add1 $index) }}
    {{- $_ := set $.secrets $name . }}
    {{- $_ := set (unset $peer "password") "password-secret" $name }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Whether this is an upgrade that turns route distribution off, without compat. */}}
{{- define "ferrolb.turnsRoutesOff" -}}
{{- if and .Release.IsUpgrade (eq (toJson .Values.routeDistribution.enabled) "false") }}
{{- $installed := include "ferrolb.installedValues" . | fromJson }}
{{- if and (get $installed "routeDistribution.enabled") (not (get $installed "routeDistribution.compat")) }}true{{ end }}
{{- end }}
{{- end }}

{{/* Whether a return path stays on the nodes: only `false` removes it. */}}
{{- define "ferrolb.keepsReturnPath" -}}
{{- if ne (toJson .Values.returnPath.enabled) "false" }}true{{ end }}
{{- end }}

{{/*
Whether the cluster is known to have a node for each controller with `tolerations`. In a new cluster, the nodes that wait for their pod network count.
A taint that the values tolerate only by a wildcard excludes its node, and an affinity excludes all.
*/}}
{{- define "ferrolb.hasNodeForEachController" -}}
{{- $values := .root.Values.controller }}
{{- $tolerations := .tolerations }}
{{- $selector := mergeOverwrite (dict "kubernetes.io/os" "linux") (default dict $values.nodeSelector) }}
{{- $ready := 0 }}
{{- $waiting := 0 }}
{{- $nodes := list }}
{{- /* Who creates no roles may lack the right to list Nodes. */}}
{{- if .root.Values.rbac.create }}{{ $nodes = (lookup "v1" "Node" "" "").items }}{{ end }}
{{- range $node := $nodes }}
  {{- $obstacles := list }}
  {{- range $key, $value := $selector }}
    {{- if ne (dig "metadata" "labels" $key nil $node | toJson) (toJson $value) }}{{ $obstacles = append $obstacles $key }}{{ end }}
  {{- end }}
  {{- range $taint := dig "spec" "taints" list $node }}
    {{- $isTolerated := eq .effect "PreferNoSchedule" }}
    {{- range $tolerations }}
      {{- $hasValue := or (eq (get . "operator") "Exists") (eq (get . "value") (get $taint "value")) }}
      {{- if and (eq (get . "key") $taint.key) $hasValue (eq (default $taint.effect .effect) $taint.effect) }}{{ $isTolerated = true }}{{ end }}
    {{- end }}
    {{- if not $isTolerated }}{{ $obstacles = append $obstacles .key }}{{ end }}
  {{- end }}
  {{- if not $obstacles }}
    {{- $ready = add1 $ready }}
  {{- else if not (without $obstacles "node.kubernetes.io/not-ready" "node.kubernetes.io/network-unavailable") }}
    {{- $waiting = add1 $waiting }}
  {{- end }}
{{- end }}
{{- if and (not $values.affinity) (ge (int (default $waiting $ready)) (int $values.replicas)) }}true{{ end }}
{{- end }}

{{/* Whether speakers provide the whole pod network. */}}
{{- define "ferrolb.hasPodNetwork" -}}
{{- if and .Values.routeDistribution.enabled (dig "podNetwork" "enabled" false .Values.routeDistribution) }}true{{ end }}
{{- end }}

{{/* The Secret with the keys of gossip, and its key that holds them: `keys` as ferrolb has it, `secretkey` as MetalLB. */}}
{{- define "ferrolb.gossipSecret" -}}
{{- default (default (printf "%s-gossip" (include "ferrolb.fullname" .)) .Values.speaker.secretName) .Values.speaker.gossip.existingSecret }}
{{- end }}

{{- define "ferrolb.gossipSecretKey" -}}
{{- if and .Values.speaker.secretName (not .Values.speaker.gossip.existingSecret) }}secretkey{{ else }}keys{{ end }}
{{- end }}

{{/* The webhooks' names are fixed: tools look for them, and a cluster has one of them. */}}
{{- define "ferrolb.webhookService" -}}metallb-webhook-service{{- end }}
{{- define "ferrolb.webhookSecret" -}}metallb-webhook-cert{{- end }}
{{- define "ferrolb.webhookConfiguration" -}}metallb-webhook-configuration{{- end }}
{{- define "ferrolb.lease" -}}ferrolb-controller{{- end }}
