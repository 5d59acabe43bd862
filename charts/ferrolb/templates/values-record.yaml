{{- /*
The values that the next upgrade is compared with, except for those that only the ConfigMap needs to have. Any value may be confidential,
so this is a Secret. Without a cluster nothing could be compared, and nothing is recorded.
*/}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace "" }}
{{- $guards := .Files.Get "files/guarded-values.yaml" | fromYaml }}
{{- $values := dict }}
{{- range $path, $value := include "ferrolb.chosenValues" . | fromJson }}
{{- if not (or (dig $path "resource" "" $guards) (hasPrefix "configInline." $path)) }}{{ $_ := set $values $path $value }}{{ end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "ferrolb.valuesSecret" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
data:
  values: {{ toJson $values | b64enc }}
{{- end }}
