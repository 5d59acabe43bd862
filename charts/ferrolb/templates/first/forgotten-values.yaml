{{- /*
Pods and replies depend on these values. They are null in values.yaml, so that a forgotten value differs from a chosen one. An upgrade
fails if it lacks one that the installed release uses. Like added-values.yaml, this file is rendered before all others.
*/}}
{{- /* These stay null, and speakers then leave the nodes as they are. */}}
{{- $switches := dict
  "routeDistribution.enabled" false
  "routeDistribution.compat" ""
  "routeDistribution.podNetwork.enabled" false
  "returnPath.enabled" false
  "returnPath.gateways" list
}}
{{- $defaults := dict
  "routeDistribution.labelledNodesOnly" false
  "routeDistribution.podNetwork.mtu" 0
  "routeDistribution.podNetwork.masquerade" true
  "routeDistribution.podNetwork.masqueradeExceptions" list
  "routeDistribution.podNetwork.cniConfDir" "/etc/cni/net.d"
  "routeDistribution.podNetwork.cniBinDir" "/opt/cni/bin"
  "returnPath.mask" "0xf0"
}}
{{- $installed := include "ferrolb.installedValues" . | fromJson }}
{{- $forgotten := list }}
{{- range $table := list $switches $defaults }}
  {{- range $path, $default := $table }}
    {{- $keys := splitList "." $path }}
    {{- $new := $.Values }}
    {{- $old := $installed }}
    {{- $isNeeded := true }}
    {{- range $key := initial $keys }}
      {{- if not (index $new $key) }}{{ $_ := set $new $key dict }}{{ end }}
      {{- $new = index $new $key }}
      {{- $old = default dict (index $old $key) }}
      {{- $isNeeded = and $isNeeded $old.enabled (ne (toJson $new.enabled) "false") }}
    {{- end }}

    {{- if kindIs "invalid" (index $new (last $keys)) }}
      {{- $before := index $old (last $keys) | toJson }}
      {{- if and $isNeeded (not (has $before (list "null" (toJson $default)))) }}
        {{- $effect := ternary "remove it from the nodes" "use the default" (hasKey $switches $path) }}
        {{- $forgotten = append $forgotten (printf "%s: set it to %s to keep it, or to %s to %s" $path $before (toJson $default) $effect) }}
      {{- end }}
      {{- $_ := set $new (last $keys) (index $defaults $path) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $forgotten }}
{{- fail (printf "this upgrade lacks values that pods or replies depend on:\n- %s\n%s" (join "\n- " $forgotten) (include "ferrolb.repeatValues" .)) }}
{{- end }}
