{{- /*
A copy of MetalLB's whole values.yaml has MetalLB's defaults, which the user has not chosen. Where they differ from this chart's, they
are replaced here, for all templates. The values of MetalLB's two helper containers mark such a copy.
*/}}
{{- $defaults := .Files.Get "files/default-values.yaml" | fromYaml }}
{{- if and (hasKey .Values.speaker "reloader") (hasKey .Values.speaker "frrMetrics") }}
{{- $common := dict "priorityClassName" "" "revisionHistoryLimit" 10 "readinessProbe.initialDelaySeconds" 10 "readinessProbe.periodSeconds" 10 }}
{{- $ofSpeaker := dict "startupProbe.failureThreshold" 30 "startupProbe.periodSeconds" 5 }}
{{- range $component, $ofMetallb := dict "controller" $common "speaker" (merge $ofSpeaker $common) }}
{{- range $path, $default := $ofMetallb }}
{{- $keys := splitList "." $path }}
{{- $parent := index $.Values $component }}
{{- range $key := initial $keys }}{{ $parent = index $parent $key | default dict }}{{ end }}
{{- if eq (index $parent (last $keys) | toString) (toString $default) }}
{{- $_ := set $parent (last $keys) (index $defaults (print $component "." $path)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* MetalLB's default is null, for which Helm removes the key. */}}
{{- if kindIs "invalid" .Values.speaker.gratuitousARPInterval }}
{{- $_ := set .Values.speaker "gratuitousARPInterval" (index $defaults "speaker.gratuitousARPInterval") }}
{{- end }}
