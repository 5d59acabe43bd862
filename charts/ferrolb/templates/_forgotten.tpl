{{/* Helpers of forgotten-configuration.yaml. */}}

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

{{/*
The pools, advertisements and peers of `values` and `resources` in one form, as JSON. Each entry of the values has the `key` that holds it,
and each pool its `ranges` as bits.
*/}}
{{- define "ferrolb.configuration" -}}
{{- $all := deepCopy .resources }}
{{- range $key := keys $all }}
  {{- range index $.values $key }}
    {{- $_ := set $all $key (append (index $all $key) (merge (dict "key" $key) .)) }}
  {{- end }}
{{- end }}

{{- $inline := default dict .values.configInline }}
{{- range index $inline "address-pools" }}
  {{- $entry := dict "key" "configInline.address-pools" "name" .name "addresses" .addresses "ipAddressPools" (list .name) }}
  {{- range list "ipAddressPools" (ternary "bgpAdvertisements" "l2Advertisements" (eq (toString .protocol) "bgp")) }}
    {{- $_ := set $all . (append (index $all .) $entry) }}
  {{- end }}
{{- end }}
{{- range $inline.peers }}
  {{- $_ := set $all "bgpPeers" (append $all.bgpPeers (dict "key" "configInline.peers" "peerAddress" (index . "peer-address"))) }}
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
