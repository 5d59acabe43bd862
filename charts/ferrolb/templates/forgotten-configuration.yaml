{{- /*
An upgrade fails if it lacks a key of the installed release that a Service depends on, and nothing takes its place. These keys are null in
values.yaml, so that a forgotten list differs from an empty one.
*/}}
{{- $kinds := dict
  "ipAddressPools" "metallb.io/v1beta1/IPAddressPool"
  "l2Advertisements" "metallb.io/v1beta1/L2Advertisement"
  "bgpAdvertisements" "metallb.io/v1beta1/BGPAdvertisement"
  "bgpPeers" "metallb.io/v1beta2/BGPPeer"
}}
{{- $installed := include "ferrolb.installedValues" . | fromJson }}

{{- $omitted := list }}
{{- range $key := append (keys $kinds) "loadBalancerClass" }}
  {{- if and (index $installed $key) (kindIs "invalid" (index $.Values $key)) }}{{ $omitted = append $omitted $key }}{{ end }}
{{- end }}
{{- range $key := list "address-pools" "peers" }}
  {{- $isAbsent := kindIs "invalid" (index (default dict $.Values.configInline) $key) }}
  {{- if and (index (default dict $installed.configInline) $key) $isAbsent (ne (toJson $.Values.configInline) "{}") }}
    {{- $omitted = append $omitted (print "configInline." $key) }}
  {{- end }}
{{- end }}

{{- /* A Service for each key that is needed. */}}
{{- $needed := dict }}
{{- if $omitted }}
  {{- $resources := dict }}
  {{- range $key, $kind := $kinds }}
    {{- $entries := list }}
    {{- if $.Capabilities.APIVersions.Has $kind }}
      {{- range (lookup (dir $kind) (base $kind) $.Release.Namespace "").items }}
        {{- $entries = append $entries (merge (pick .metadata "name" "labels") (default dict .spec)) }}
      {{- end }}
    {{- end }}
    {{- $_ := set $resources $key $entries }}
  {{- end }}
  {{- $old := include "ferrolb.configuration" (dict "values" $installed "resources" $resources) | fromJson }}
  {{- $new := include "ferrolb.configuration" (dict "values" .Values "resources" $resources) | fromJson }}

  {{- $routers := list }}
  {{- range $new.bgpPeers }}{{ $routers = append $routers (or .peerAddress .interface) }}{{ end }}
  {{- $lostPeers := list }}
  {{- range $old.bgpPeers }}
    {{- if not (has (or .peerAddress .interface) $routers) }}{{ $lostPeers = append $lostPeers .key | uniq }}{{ end }}
  {{- end }}

  {{- range $service := (lookup "v1" "Service" "" "").items }}
    {{- range dig "status" "loadBalancer" "ingress" list $service }}
      {{- if and .ip (eq (default "" $service.spec.loadBalancerClass) $installed.loadBalancerClass) }}
        {{- $address := dict "bits" (include "ferrolb.bits" .ip) "labels" $service.metadata.labels }}
        {{- $before := include "ferrolb.serving" (set $address "configuration" $old) | fromJson }}
        {{- $after := include "ferrolb.serving" (set $address "configuration" $new) | fromJson }}
        {{- /* An address that has left its pool is judged by whether any advertisement remains. */}}
        {{- $remaining := ternary $new $after (empty $after.ipAddressPools) }}

        {{- $lost := list "loadBalancerClass" }}
        {{- if not $after.ipAddressPools }}{{ $lost = concat $lost $before.ipAddressPools }}{{ end }}
        {{- $toL2 := and $after.l2Advertisements (not $before.l2Advertisements) }}
        {{- $toBgp := and $after.bgpAdvertisements $routers (not $before.bgpAdvertisements) }}
        {{- if and $new.ipAddressPools (not $toL2) (not $toBgp) }}
          {{- range list "l2Advertisements" "bgpAdvertisements" }}
            {{- if not (index $remaining .) }}{{ $lost = concat $lost (index $before .) }}{{ end }}
          {{- end }}
        {{- end }}
        {{- if and $before.bgpAdvertisements $remaining.bgpAdvertisements }}{{ $lost = concat $lost $lostPeers }}{{ end }}

        {{- $example := printf "%s/%s (%s)" $service.metadata.namespace $service.metadata.name .ip }}
        {{- range $lost }}
          {{- if has . $omitted }}{{ $_ := merge $needed (dict . $example) }}{{ end }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if $needed }}
  {{- $lines := list }}
  {{- range $key, $example := $needed }}
    {{- $empty := ternary `""` "[]" (eq $key "loadBalancerClass") }}
    {{- $lines = append $lines (printf "%s, for example %s. To remove it on purpose, set it to %s: --set-json '%s=%s'" $key $example $empty $key $empty) }}
  {{- end }}
  {{- fail (printf "this upgrade lacks values that Services depend on:\n- %s\n%s" (join "\n- " $lines) (include "ferrolb.repeatValues" .)) }}
{{- end }}
