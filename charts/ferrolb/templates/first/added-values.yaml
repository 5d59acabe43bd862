{{- /*
`helm upgrade --reuse-values` replaces this chart's values.yaml by that of the installed version, which lacks the keys that were added
since. They get their defaults here, for all templates. Older keys do not: where one is missing, the user has removed it with `null`.

Templates cannot read values.yaml, so `make docs` copies these defaults to files/added-values.yaml. Helm renders this file before the
others because it is in a deeper folder (sortTemplates in pkg/engine/engine.go, Helm 3.19 and 4.2).
*/}}
{{- $isReused := false }}
{{- range $path, $default := .Files.Get "files/added-values.yaml" | fromYaml }}
{{- $keys := splitList "." $path }}
{{- $parent := $.Values }}
{{- range $key := initial $keys }}
{{- if not (hasKey $parent $key) }}{{ $_ := set $parent $key dict }}{{ end }}
{{- $parent = index $parent $key }}
{{- end }}
{{- if not (hasKey $parent (last $keys)) }}
{{- $_ := set $parent (last $keys) $default }}
{{- $isReused = or $isReused (not (kindIs "invalid" $default)) }}
{{- end }}
{{- end }}

{{- /* Up to 0.5.0 the default was 10. Helm merges that with the user's values, so that no template can tell them apart. */}}
{{- if and $isReused (eq (toString .Values.nodeFailure.resetAfterSeconds) "10") }}
{{- $_ := set .Values.nodeFailure "resetAfterSeconds" nil }}
{{- end }}
