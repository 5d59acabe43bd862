{{- /*
An upgrade fails if it lacks a value of files/guarded-values.yaml that the installed release has. Afterwards these values get their
defaults. Like added-values.yaml, this file is rendered before all others.
*/}}
{{- $guards := .Files.Get "files/guarded-values.yaml" | fromYaml }}
{{- $defaults := .Files.Get "files/default-values.yaml" | fromYaml }}
{{- $installed := include "ferrolb.installedValues" . | fromJson }}
{{- $values := dict }}
{{- include "ferrolb.flatten" (dict "value" .Values "into" $values "guards" $guards) }}

{{- $omitted := list }}
{{- $needsUses := false }}
{{- range $path, $guard := $guards }}
  {{- $isOmitted := and (hasKey $installed $path) (not (hasKey $values $path)) }}
  {{- $parent := "" }}
  {{- range initial (splitList "." $path) }}
    {{- $parent = print $parent . "." }}
    {{- $switch := print $parent "enabled" }}
    {{- $wasOn := dig $switch (dig $switch true $defaults) $installed }}
    {{- if or (not $wasOn) (eq (get $values $switch | toJson) "false") }}{{ $isOmitted = false }}{{ end }}
  {{- end }}
  {{- if and (hasPrefix "configInline." $path) (eq (toJson $.Values.configInline) "{}") }}{{ $isOmitted = false }}{{ end }}
  {{- if $isOmitted }}
    {{- $omitted = append $omitted $path }}
    {{- $needsUses = or $needsUses $guard.use }}
  {{- end }}
{{- end }}

{{- $change := dict "root" . "installed" $installed "values" $values "omitted" $omitted }}
{{- $uses := dict }}
{{- if $needsUses }}{{ $uses = include "ferrolb.uses" $change | fromJson }}{{ end }}
{{- $lines := list }}
{{- range $path := $omitted }}
  {{- $guard := get $guards $path }}
  {{- $default := toJson $guard.default }}
  {{- $note := "" }}
  {{- /* Helm merges a mapping with the one that it reuses. */}}
  {{- if eq $default "{}" }}{{ $note = " (if you reuse values, set each of its keys to null)" }}{{ end }}
  {{- if not $guard.use }}
    {{- $effect := ternary "use the default" "remove it from the nodes" (not $guard.staysNull) }}
    {{- $lines = append $lines (printf "%s: set it to %s to keep it, or to %s to %s%s" $path (get $installed $path | toJson) $default $effect $note) }}
  {{- else if hasKey $uses $path }}
    {{- /* These values are not shown, since they may have passwords. */}}
    {{- $lines = append $lines (printf "%s: %s. To remove it on purpose, set it to %s%s" $path (get $uses $path) $default $note) }}
  {{- end }}
{{- end }}
{{- range include "ferrolb.peersWithoutPassword" $change | fromJsonArray }}
  {{- $line := `%s.password: peer %s has a password. To remove it on purpose, set it to ""` }}
  {{- $lines = append $lines (printf $line .path (or .name .router)) }}
{{- end }}
{{- if $lines }}
  {{- $remedy := "Set these in your values file and pass it with --values, or add --reuse-values. `helm get values %s --namespace %s` prints them." }}
  {{- fail (printf "this upgrade lacks values of the installed release:\n- %s\n%s" (join "\n- " $lines) (printf $remedy .Release.Name .Release.Namespace)) }}
{{- end }}

{{- range $path, $guard := $guards }}
  {{- if and (hasKey $defaults $path) (not (hasKey $values $path)) }}
    {{- $keys := splitList "." $path }}
    {{- $parent := $.Values }}
    {{- range $key := initial $keys }}
      {{- if not (index $parent $key) }}{{ $_ := set $parent $key dict }}{{ end }}
      {{- $parent = index $parent $key }}
    {{- end }}
    {{- $_ := set $parent (last $keys) (ternary $guard.default nil (not $guard.staysNull)) }}
  {{- end }}
{{- end }}
