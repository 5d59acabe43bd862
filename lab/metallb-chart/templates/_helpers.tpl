{{/* The labels of the release's objects, as a YAML mapping's entries. `migrate metallb` recognises MetalLB by helm.sh/chart. */}}
{{- define "labels" -}}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}, app.kubernetes.io/version: {{ .Chart.AppVersion }},
{{- print " " }}app.kubernetes.io/managed-by: {{ .Release.Service }}, {{ include "selector" . }}
{{- end }}

{{/* The labels that the pods of both components have. */}}
{{- define "selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}, app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The metadata of an object in the release's namespace. Takes a list of the root context and the name. */}}
{{- define "metadata" -}}
{{- $root := first . -}}
{name: {{ last . }}, namespace: {{ $root.Release.Namespace }}, labels: { {{- include "labels" $root -}} }}
{{- end }}
