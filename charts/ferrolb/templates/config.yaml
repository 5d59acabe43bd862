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
