{{- /*
Pools, advertisements and peers of the values, as controller and speaker read them beside the custom resources. It has
nothing to wait for, so one installation brings everything.

Speakers remove routes, pod network and return path only for an explicit `enabled: false`. That alone is no reason for a ConfigMap, since the
user may have one of this name.
*/}}
{{- $routes := .Values.routeDistribution }}
{{- $turnsOff := or (include "ferrolb.turnsRoutesOff" .) (include "ferrolb.installedValues" . | fromJson).returnPath.enabled }}
{{- if or (include "ferrolb.hasConfiguration" .) $routes.enabled .Values.returnPath.enabled $turnsOff }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: config
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
data:
  {{- with .Values.configInline }}
  config: |
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- $direct := dict }}
  {{- range $key := list "ipAddressPools" "l2Advertisements" "bgpAdvertisements" "bgpAdvertisementOptions" "bgpPeers" "bgpPeerOptions" "communities" "bfdProfiles" }}
  {{- with index $.Values $key }}
  {{- $_ := set $direct $key . }}
  {{- end }}
  {{- end }}
  {{- with $direct }}
  values: |
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if .Values.returnPath.enabled }}
  {{- /* A speaker that starts with a wrong value would announce nothing. */}}
  {{- $octet := "(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])" }}
  {{- $address := printf "^((%s[.]){3}%s|[0-9a-f]{1,4}(:[0-9a-f]{0,4}){2,7})(%%[^ /]{1,15})?$" $octet $octet }}
  {{- range .Values.returnPath.gateways }}
  {{- if or (not (regexMatch $address (lower .))) (regexMatch "^fe80:[^%]*$" (lower .)) }}
  {{- fail (printf "returnPath.gateways: %q must be an address such as 192.0.2.1, and a link-local one needs its interface, as in fe80::1%%eth1" .) }}
  {{- end }}
  {{- end }}
  {{- if not (regexMatch "^((f|1e|3c|78)(0?|0{4,6})|(f|1e|3c)00|f0{7})$" (printf "%x" (int64 .Values.returnPath.mask))) }}
  {{- fail "returnPath.mask must have four adjacent bits, such as 0xf0, and none of Kubernetes' bits 0xc000" }}
  {{- end }}
  returnPath: |
    {{- toJson .Values.returnPath | nindent 4 }}
  {{- else if not (include "ferrolb.keepsReturnPath" .) }}
  returnPath: |
    enabled: false
  {{- end }}
  {{- if kindIs "bool" $routes.enabled }}
  routeDistribution: |
    {{- if not $routes.enabled }}
    enabled: false
    {{- else if kindIs "bool" $routes.podNetwork.enabled }}
    {{- toYaml $routes | nindent 4 }}
    {{- else }}
    {{- /* Speakers of 0.2.0 refuse an unknown key. */}}
    {{- omit $routes "podNetwork" | toYaml | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
