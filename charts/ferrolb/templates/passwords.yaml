{{- /*
A Secret for each password of a peer in the values. A speaker that gets the ConfigMap first keeps its session until the Secret is there.
*/}}
{{- $secrets := dict }}
{{- include "ferrolb.movePasswords" (dict "root" . "values" (pick .Values "bgpPeers" "configInline" | deepCopy) "secrets" $secrets) }}

{{- /* A peer that was copied or converted from the ConfigMap refers to such a Secret, which then outlasts its password in the values. */}}
{{- $left := dict }}
{{- range (lookup "v1" "Secret" .Release.Namespace "").items }}
  {{- $labels := default dict .metadata.labels }}
  {{- $isOwn := and (eq (get $labels "app.kubernetes.io/component") "password") (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) }}
  {{- if and $isOwn (not (hasKey $secrets .metadata.name)) }}{{ $_ := set $left .metadata.name (dig "data" "password" "" . | b64dec) }}{{ end }}
{{- end }}
{{- range .Values.bgpPeers }}{{ $_ := merge $secrets (pick $left (default "" (.passwordSecret).name)) }}{{ end }}
{{- range (.Values.configInline).peers }}{{ $_ := merge $secrets (pick $left (default "" (index . "password-secret"))) }}{{ end }}
{{- if and $left (.Capabilities.APIVersions.Has "metallb.io/v1beta2/BGPPeer") }}
  {{- range (lookup "metallb.io/v1beta2" "BGPPeer" .Release.Namespace "").items }}
    {{- $_ := merge $secrets (pick $left (dig "spec" "passwordSecret" "name" "" .)) }}
  {{- end }}
{{- end }}

{{- range $name, $password := $secrets }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" $ | nindent 4 }}
    app.kubernetes.io/component: password
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
type: kubernetes.io/basic-auth
data:
  password: {{ b64enc $password | quote }}
{{- end }}
