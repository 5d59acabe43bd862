{{/* What depends on the pools, advertisements and peers that an upgrade lacks. Values are by path, as in _values.tpl. */}}

{{/* An IPv4 or IPv6 address as its family and its bits. Such texts sort as the addresses do. */}}
{{- define "ferrolb.bits" -}}
{{- $address := trim . }}
{{- if contains "." $address }}4
  {{- range splitList ":" $address | last | splitList "." }}{{ printf "%08b" (atoi .) }}{{ end }}
{{- else }}6
  {{- $zeros := sub 8 (splitList ":" $address | compact | len) | max 0 | int }}
  {{- range replace "::" (print ":" (repeat $zeros "0:")) $address | splitList ":" | compact }}{{ printf "%016b" (print "0x" . | int64) }}{{ end }}
{{- end }}
{{- end }}

{{/* Whether any of `selectors` matches `labels`. */}}
{{- define "ferrolb.matches" -}}
{{- $labels := default dict .labels }}
{{- range .selectors }}
  {{- $results := list }}
  {{- range $key, $value := .matchLabels }}
    {{- $results = append $results (and (hasKey $labels $key) (eq (get $labels $key) $value)) }}
  {{- end }}
  {{- range .matchExpressions }}
    {{- $found := and (hasKey $labels .key) (or (not .values) (has (get $labels .key) (default list .values))) }}
    {{- $results = append $results (eq $found (has .operator (list "In" "Exists"))) }}
  {{- end }}
  {{- if not (has false $results) }}true{{ end }}
{{- end }}
{{- end }}

{{/* The name of the resource that is made of a legacy name (`resource_name` in the crate config). */}}
{{- define "ferrolb.legacyName" -}}
{{- $name := regexReplaceAll "[^a-z0-9.]" (default "" . | lower) "-" }}
{{- $labels := list }}
{{- range regexReplaceAll "^[^a-z]+" $name "" | trunc 63 | splitList "." }}{{ $labels = append $labels (trimAll "-" .) }}{{ end }}
{{- compact $labels | join "." }}
{{- end }}

{{/*
The configuration of `values` and `resources` in one form, as JSON. Each entry of the values has the `key` that holds it,
and each pool its `ranges` as bits.
*/}}
{{- define "ferrolb.configuration" -}}
{{- $all := deepCopy .resources }}
{{- range $key := keys $all }}
  {{- range index $.values $key }}
    {{- $_ := set $all $key (append (index $all $key) (merge (dict "key" $key) .)) }}
  {{- end }}
{{- end }}

{{- range index .values "configInline.address-pools" }}
  {{- $communities := list }}
  {{- range index . "bgp-advertisements" }}{{ $communities = concat $communities (default list .communities) }}{{ end }}
  {{- $entry := dict "key" "configInline.address-pools" "name" .name "addresses" .addresses "ipAddressPools" (list .name) "communities" $communities }}
  {{- range list "ipAddressPools" (ternary "bgpAdvertisements" "l2Advertisements" (eq (toString .protocol) "bgp")) }}
    {{- $_ := set $all . (append (index $all .) $entry) }}
  {{- end }}
{{- end }}
{{- range index .values "configInline.peers" }}
  {{- $entry := dict "key" "configInline.peers" "peerAddress" (index . "peer-address") "bfdProfile" (include "ferrolb.legacyName" (index . "bfd-profile")) }}
  {{- $_ := set $all "bgpPeers" (append $all.bgpPeers $entry) }}
{{- end }}
{{- range index .values "configInline.bfd-profiles" }}
  {{- $_ := set $all "bfdProfiles" (append $all.bfdProfiles (dict "key" "configInline.bfd-profiles" "name" (include "ferrolb.legacyName" .name))) }}
{{- end }}
{{- range $name, $_ := index .values "configInline.bgp-communities" }}
  {{- $_ := set $all "communities" (append $all.communities (dict "key" "configInline.bgp-communities" "communities" (list (dict "name" $name)))) }}
{{- end }}

{{- range $pool := $all.ipAddressPools }}
  {{- $ranges := list }}
  {{- range $pool.addresses }}
    {{- $parts := regexSplit "[-/]" . 2 }}
    {{- $first := include "ferrolb.bits" (first $parts) }}
    {{- if contains "/" . }}
      {{- $prefix := trunc (last $parts | trim | atoi | add1 | int) $first }}
      {{- $ranges = append $ranges (list $prefix (print $prefix "2")) }}
    {{- else }}
      {{- $ranges = append $ranges (list $first (include "ferrolb.bits" (last $parts))) }}
    {{- end }}
  {{- end }}
  {{- $_ := set $pool "ranges" $ranges }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* For each kind, the keys of the entries of a `configuration` that serve the address `bits` of a Service with `labels`, as JSON. */}}
{{- define "ferrolb.serving" -}}
{{- $keys := dict "ipAddressPools" list "l2Advertisements" list "bgpAdvertisements" list }}
{{- range $pool := .configuration.ipAddressPools }}
  {{- range $pool.ranges }}
    {{- if and (le (first .) $.bits) (le $.bits (last .)) }}
      {{- $_ := set $keys "ipAddressPools" (append $keys.ipAddressPools $pool.key) }}
      {{- range $kind := list "l2Advertisements" "bgpAdvertisements" }}
        {{- range index $.configuration $kind }}
          {{- $byLabels := include "ferrolb.matches" (dict "selectors" .ipAddressPoolSelectors "labels" $pool.labels) }}
          {{- $ofPool := or $byLabels (has $pool.name (default list .ipAddressPools)) (not (or .ipAddressPools .ipAddressPoolSelectors)) }}
          {{- $ofService := or (not .serviceSelectors) (include "ferrolb.matches" (dict "selectors" .serviceSelectors "labels" $.labels)) }}
          {{- if and $ofPool $ofService }}{{ $_ := set $keys $kind (append (index $keys $kind) .key) }}{{ end }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $keys }}
{{- end }}

{{/* Adds to `uses` a Service of `class` for each key that the Service depends on in the configuration `old`, and that nothing in `new` replaces. */}}
{{- define "ferrolb.addUsesByServices" -}}
{{- $old := .old }}
{{- $new := .new }}
{{- $routers := list }}
{{- range $new.bgpPeers }}{{ $routers = append $routers (or .peerAddress .interface) }}{{ end }}
{{- $lostPeers := list }}
{{- range $old.bgpPeers }}
  {{- if not (has (or .peerAddress .interface) $routers) }}{{ $lostPeers = append $lostPeers .key | uniq }}{{ end }}
{{- end }}

{{- range $service := (lookup "v1" "Service" "" "").items }}
  {{- range dig "status" "loadBalancer" "ingress" list $service }}
    {{- if and .ip (eq (default "" $service.spec.loadBalancerClass) $.class) }}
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

      {{- $use := printf "Service %s/%s (%s) depends on it" $service.metadata.namespace $service.metadata.name .ip }}
      {{- range compact $lost }}{{ $_ := merge $.uses (dict . $use) }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Adds to `uses` the keys whose BFD profiles, communities or options of the configuration `old` would be missing in `new`. */}}
{{- define "ferrolb.addUsesByName" -}}
{{- $needed := dict }}
{{- range .new.bgpPeers }}
  {{- $_ := set $needed (print "bfdProfiles/" .bfdProfile) (printf "peer %s uses the profile %s" (or .name .peerAddress) .bfdProfile) }}
{{- end }}
{{- range $advertisement := .new.bgpAdvertisements }}
  {{- range .communities }}
    {{- $_ := set $needed (print "communities/" .) (printf "advertisement %s uses the community %s" $advertisement.name .) }}
  {{- end }}
{{- end }}

{{- range $kind := list "bfdProfiles" "communities" "bgpPeerOptions" "bgpAdvertisementOptions" }}
  {{- $keys := dict }}
  {{- range $entry := index $.old $kind }}
    {{- range default (list .) .communities }}{{ $_ := set $keys (toString .name) $entry.key }}{{ end }}
  {{- end }}
  {{- range index $.new $kind }}
    {{- range default (list .) .communities }}{{ $_ := unset $keys (toString .name) }}{{ end }}
  {{- end }}

  {{- range $name, $key := $keys }}
    {{- $use := get $needed (printf "%s/%s" $kind $name) }}
    {{- if hasSuffix "Options" $kind }}{{ $use = printf "no resource replaces its entry %s" $name }}{{ end }}
    {{- if and $key $use }}{{ $_ := merge $.uses (dict $key $use) }}{{ end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* What depends on the keys `omitted` of the `installed` values, if `values` replace them: a reason by key, as JSON. */}}
{{- define "ferrolb.uses" -}}
{{- $resources := dict }}
{{- $checks := list }}
{{- range $key, $guard := .root.Files.Get "files/guarded-values.yaml" | fromYaml }}
  {{- if has $key $.omitted }}{{ $checks = append $checks $guard.use }}{{ end }}
  {{- with $guard.resource }}
    {{- $entries := list }}
    {{- if $.root.Capabilities.APIVersions.Has . }}
      {{- range (lookup (dir .) (base .) $.root.Release.Namespace "").items }}
        {{- $entries = append $entries (merge (pick .metadata "name" "labels") (default dict .spec)) }}
      {{- end }}
    {{- end }}
    {{- $_ := set $resources $key $entries }}
  {{- end }}
{{- end }}

{{- $change := dict "uses" dict "class" (get .installed "loadBalancerClass") }}
{{- $_ := set $change "old" (include "ferrolb.configuration" (dict "values" .installed "resources" $resources) | fromJson) }}
{{- $_ := set $change "new" (include "ferrolb.configuration" (dict "values" .values "resources" $resources) | fromJson) }}
{{- if has "services" $checks }}{{ include "ferrolb.addUsesByServices" $change }}{{ end }}
{{- if has "names" $checks }}{{ include "ferrolb.addUsesByName" $change }}{{ end }}
{{- toJson $change.uses }}
{{- end }}

{{/* The peers of values in one form, as JSON. `password` is set, empty or absent. */}}
{{- define "ferrolb.peers" -}}
{{- $peers := list }}
{{- range $key := list "bgpPeers" "configInline.peers" }}
  {{- range $index, $peer := index $ $key }}
    {{- $password := "absent" }}
    {{- range list .password (.passwordSecret).name (index . "password-secret") }}
      {{- if . }}{{ $password = "set" }}{{ else if and (kindIs "string" .) (ne $password "set") }}{{ $password = "empty" }}{{ end }}
    {{- end }}
    {{- $router := or .peerAddress .interface (index . "peer-address") "" }}
    {{- $peers = append $peers (dict "path" (printf "%s[%d]" $key $index) "name" (default "" .name) "router" $router "password" $password) }}
  {{- end }}
{{- end }}
{{- toJson $peers }}
{{- end }}

{{/* The peers of `values` that lack the password that they have in the `installed` values, as JSON. A peer is known by its name, or else by its router. */}}
{{- define "ferrolb.peersWithoutPassword" -}}
{{- $before := dict }}
{{- range $peer := include "ferrolb.peers" .installed | fromJsonArray }}
  {{- range list (print "name/" .name) (print "router/" .router) }}
    {{- $_ := set $before . (and (dig . true $before) (eq $peer.password "set")) }}
  {{- end }}
{{- end }}
{{- $_ := unset $before "name/" }}

{{- $peers := list }}
{{- range include "ferrolb.peers" .values | fromJsonArray }}
  {{- $hadPassword := dig (print "name/" .name) (get $before (print "router/" .router)) $before }}
  {{- if and $hadPassword (eq .password "absent") }}{{ $peers = append $peers . }}{{ end }}
{{- end }}
{{- toJson $peers }}
{{- end }}
