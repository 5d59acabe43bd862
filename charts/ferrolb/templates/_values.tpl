{{/*
The values of this revision and of the installed one, by path: `speaker.logLevel`. Helm stores its own copy compressed, and templates
cannot read that.
*/}}

{{/* The Secret of values-record.yaml. Its name depends on no value. */}}
{{- define "ferrolb.valuesSecret" -}}ferrolb.values.{{ .Release.Name }}{{- end }}

{{/* Adds all that is not null in the mapping `value` to `into`, by path. A list is one value, and so is a mapping that `guards` has. */}}
{{- define "ferrolb.flatten" -}}
{{- range $key, $value := .value }}
  {{- $path := print (default "" $.prefix) $key }}
  {{- if kindIs "map" $value }}
    {{- include "ferrolb.flatten" (dict "value" $value "prefix" (print $path ".") "into" $.into "guards" $.guards) }}
    {{- if hasKey $.guards $path }}{{ $_ := set $.into $path $value }}{{ end }}
  {{- else if not (kindIs "invalid" $value) }}
    {{- $_ := set $.into $path $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Those of `values`, by path, that differ from their defaults, as JSON. */}}
{{- define "ferrolb.withoutDefaults" -}}
{{- $defaults := .root.Files.Get "files/default-values.yaml" | fromYaml }}
{{- range $path, $guard := .root.Files.Get "files/guarded-values.yaml" | fromYaml }}{{ $_ := set $defaults $path $guard.default }}{{ end }}
{{- $chosen := dict }}
{{- range $path, $value := .values }}
  {{- $default := index $defaults $path | toJson }}
  {{- $isUnset := and (eq $default "null") (has (toJson $value) (list `""` "[]")) }}
  {{- if and (ne (toJson $value) $default) (not $isUnset) }}{{ $_ := set $chosen $path $value }}{{ end }}
{{- end }}
{{- toJson $chosen }}
{{- end }}

{{/* The values of this revision that differ from their defaults, as JSON. A default that the user has removed is null. */}}
{{- define "ferrolb.chosenValues" -}}
{{- $values := dict }}
{{- range $path, $default := .Files.Get "files/default-values.yaml" | fromYaml }}
  {{- if $default }}{{ $_ := set $values $path nil }}{{ end }}
{{- end }}
{{- include "ferrolb.flatten" (dict "value" .Values "into" $values "guards" (.Files.Get "files/guarded-values.yaml" | fromYaml)) }}
{{- include "ferrolb.withoutDefaults" (dict "root" . "values" $values) }}
{{- end }}

{{/*
The same of the installed release; none without a cluster. The ConfigMap counts over the record, since `ferrolb remove-routes` writes
into it. A ConfigMap or key that was deleted removes nothing from the nodes, so the record counts then.
*/}}
{{- define "ferrolb.installedValues" -}}
{{- $values := dict }}
{{- with lookup "v1" "Secret" .Release.Namespace (include "ferrolb.valuesSecret" .) }}
  {{- $values = dig "data" "values" (b64enc "{}") . | b64dec | fromJson }}
{{- else }}
  {{- $values = include "ferrolb.valuesOfObjects" . | fromJson }}
{{- end }}

{{- $map := lookup "v1" "ConfigMap" .Release.Namespace "config" }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $map) .Release.Name }}
  {{- $guards := .Files.Get "files/guarded-values.yaml" | fromYaml }}
  {{- range $key, $prefix := dict "values" "" "config" "configInline." "routeDistribution" "routeDistribution." "returnPath" "returnPath." }}
    {{- include "ferrolb.flatten" (dict "value" (dig "data" $key "{}" $map | fromYaml) "prefix" $prefix "into" $values "guards" $guards) }}
  {{- end }}
{{- end }}
{{- include "ferrolb.withoutDefaults" (dict "root" . "values" $values) }}
{{- end }}

{{/* The paths of `values`, and of the named entries of their lists, as keys in JSON: `bgpPeers`, `bgpPeers[tor]`, `bgpPeers[tor].holdTime`. */}}
{{- define "ferrolb.paths" -}}
{{- $paths := dict }}
{{- range $path, $value := . }}
  {{- $_ := set $paths $path true }}
  {{- range ternary $value list (kindIs "slice" $value) }}
    {{- if and (kindIs "map" .) (or .name (index . "peer-address")) }}
      {{- $entry := printf "%s[%v]" $path (or .name (index . "peer-address")) }}
      {{- $_ := set $paths $entry true }}
      {{- range $field, $content := . }}
        {{- /* The ConfigMap has a Secret in place of each password. */}}
        {{- $path := print $entry "." (regexReplaceAll "^password.*" $field "password") }}
        {{- if not (has (toJson $content) (list "null" `""` "[]")) }}{{ $_ := set $paths $path true }}{{ end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $paths }}
{{- end }}

{{/* The paths of the installed values that this revision lacks, without those below another one, as JSON. */}}
{{- define "ferrolb.droppedValues" -}}
{{- $dropped := list }}
{{- with include "ferrolb.installedValues" . | fromJson }}
  {{- $kept := include "ferrolb.paths" (include "ferrolb.chosenValues" $ | fromJson) | fromJson }}
  {{- $last := "" }}
  {{- range $path, $_ := include "ferrolb.paths" . | fromJson }}
    {{- if not (or (hasKey $kept $path) (hasPrefix (print $last ".") $path) (hasPrefix (print $last "[") $path)) }}
      {{- $dropped = append $dropped $path }}
      {{- $last = $path }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $dropped }}
{{- end }}
