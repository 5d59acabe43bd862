{{- /*
Pools, advertisements and peers of the values, as controller and speaker read them beside the custom resources. It has
nothing to wait for, so one installation brings everything. The role `view` reads it, so the passwords are in passwords.yaml.

Speakers remove routes, pod network and return path only for an explicit `enabled: false`. That alone is no reason for a ConfigMap, since the
user may have one of this name.

The webhook checks the ConfigMap. Helm would still change the other objects if that were denied, so a hook offers a copy first. As in
remove-routes.yaml, the hook is rendered only where Helm talks to a cluster. For Argo CD, the ConfigMap has a wave of its own instead.
A rollback has no hook: if one fails, Helm 3 leaves the release `pending-rollback`, and refuses all upgrades.
*/}}
{{- $routes := .Values.routeDistribution }}
{{- $turnsOff := or (include "ferrolb.turnsRoutesOff" .) (get (include "ferrolb.installedValues" . | fromJson) "returnPath.enabled") }}
{{- $configuration := dict }}
{{- range $key := list "configInline" "ipAddressPools" "l2Advertisements" "bgpAdvertisements" "bgpAdvertisementOptions" "bgpPeers" "bgpPeerOptions" "communities" "bfdProfiles" }}
{{- with index $.Values $key }}{{ $_ := set $configuration $key (deepCopy .) }}{{ end }}
{{- end }}
{{- include "ferrolb.movePasswords" (dict "root" . "values" $configuration "secrets" dict) }}
{{- if or (include "ferrolb.hasConfiguration" .) $routes.enabled .Values.returnPath.enabled $turnsOff }}
{{- $prefixes := list "" }}
{{- if and .Values.controller.enabled (ne .Values.controller.webhookMode "disabled") (lookup "v1" "ConfigMap" .Release.Namespace "") }}
{{- $prefixes = list "" "next." }}
{{- end }}
{{- range $prefix := $prefixes }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ if $prefix }}next-{{ end }}config
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" $ | nindent 4 }}
    app.kubernetes.io/component: config
  annotations:
    {{- if $prefix }}
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
    helm.sh/hook-weight: "-2"
    {{- else }}
    argocd.argoproj.io/sync-wave: "-1"
    {{- end }}
data:
  {{- with $configuration.configInline }}
  {{ $prefix }}config: |
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with omit $configuration "configInline" }}
  {{ $prefix }}values: |
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if $.Values.returnPath.enabled }}
  {{ $prefix }}returnPath: |
    {{- toJson $.Values.returnPath | nindent 4 }}
  {{- else if not (include "ferrolb.keepsReturnPath" $) }}
  {{ $prefix }}returnPath: |
    enabled: false
  {{- end }}
  {{- if kindIs "bool" $routes.enabled }}
  {{ $prefix }}routeDistribution: |
    {{- if not $routes.enabled }}
    enabled: false
    {{- else }}
    {{- set (deepCopy $routes) "podNetwork" (omit $routes.podNetwork "acceptUnenforcedPolicies") | toYaml | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
