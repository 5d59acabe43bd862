{{- /*
Alerts. Those that MetalLB's chart has keep their names and thresholds. What all pods see is aggregated over them, so that one
cause fires one alert. Every expression uses metrics that are served, which a test checks.
*/}}
{{- $rule := .Values.prometheus.prometheusRule }}
{{- if $rule.enabled }}
{{- $name := include "ferrolb.fullname" . }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- mergeOverwrite (include "ferrolb.labels" . | fromYaml) (default dict $rule.additionalLabels) | toYaml | nindent 4 }}
  {{- with $rule.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  groups:
    - name: {{ $name }}.rules
      rules:
        {{- if $rule.staleConfig.enabled }}
        - alert: MetalLBStaleConfig
          annotations:
            summary: The newest configuration is invalid
            description: '{{ "{{ $value }}" }} pods keep the last valid configuration. Run kubectl ferrolb status to find the invalid object.'
          expr: count by (cluster, namespace) (metallb_k8s_client_config_stale_bool == 1)
          for: 1m
          {{- with $rule.staleConfig.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.configNotLoaded.enabled }}
        - alert: MetalLBConfigNotLoaded
          annotations:
            summary: No configuration is loaded
            description: '{{ "{{ $value }}" }} pods have had no valid configuration since they started. Run kubectl ferrolb status for the reason.'
          expr: count by (cluster, namespace) (metallb_k8s_client_config_loaded_bool == 0)
          for: 1m
          {{- with $rule.configNotLoaded.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.addressPoolExhausted.enabled }}
        {{- $pools := "" }}
        {{- with $rule.addressPoolExhausted.excludePools }}
        {{- $pools = printf "{pool!~%s}" (quote .) }}
        {{- end }}
        - alert: MetalLBAddressPoolExhausted
          annotations:
            summary: A pool has no address left
            description: 'All addresses of pool {{ "{{ $labels.pool }}" }} are in use, so new Services cannot get an address from this pool.'
          expr: >-
            max by (cluster, namespace, pool) (metallb_allocator_addresses_in_use_total{{ $pools }})
            >= max by (cluster, namespace, pool) (metallb_allocator_addresses_total{{ $pools }})
          for: 1m
          {{- with $rule.addressPoolExhausted.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.addressPoolUsage.enabled }}
        {{- $pools := "" }}
        {{- with $rule.addressPoolUsage.excludePools }}
        {{- $pools = printf "{pool!~%s}" (quote .) }}
        {{- end }}
        {{- range $rule.addressPoolUsage.thresholds }}
        - alert: MetalLBAddressPoolUsage{{ .percent }}Percent
          annotations:
            summary: A pool is nearly full
            description: 'More than {{ .percent }} % of the addresses of pool {{ "{{ $labels.pool }}" }} are in use.'
          expr: >-
            max by (cluster, namespace, pool) (metallb_allocator_addresses_in_use_total{{ $pools }})
            / max by (cluster, namespace, pool) (metallb_allocator_addresses_total{{ $pools }}) * 100 > {{ .percent }}
          {{- with .labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- end }}
        {{- if $rule.bgpSessionDown.enabled }}
        - alert: MetalLBBGPSessionDown
          annotations:
            summary: A BGP session is down
            description: '{{ "{{ $value }}" }} nodes have had no session with {{ "{{ $labels.peer }}" }} for a minute. Run kubectl ferrolb status for details.'
          expr: count by (cluster, namespace, peer) (metallb_bgp_session_up == 0)
          for: 1m
          {{- with $rule.bgpSessionDown.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.bfdSessionDown.enabled }}
        - alert: FerrolbBFDSessionDown
          annotations:
            summary: A BFD session is down
            description: '{{ "{{ $value }}" }} nodes have had no BFD session with {{ "{{ $labels.peer }}" }} for a minute, so only the BGP hold timer detects a failure. Run kubectl ferrolb bgp peers for the reason.'
          expr: count by (cluster, namespace, peer) (metallb_bfd_session_up == 0)
          for: 1m
          {{- with $rule.bfdSessionDown.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.addressInUse.enabled }}
        - alert: FerrolbAddressInUse
          annotations:
            summary: Another host answers for an address
            description: '{{ "{{ $value }}" }} addresses are not announced because other hosts use them. Run kubectl ferrolb status for the MAC addresses of those hosts.'
          expr: sum by (cluster, namespace) (ferrolb_l2_addresses_in_use) > 0
          for: 1m
          {{- with $rule.addressInUse.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.servicesPending.enabled }}
        - alert: FerrolbServicesPending
          annotations:
            summary: Services have no address
            description: '{{ "{{ $value }}" }} Services are waiting for an address. Run kubectl ferrolb status for details.'
          expr: max by (cluster, namespace) (ferrolb_services_pending) > 0
          for: 5m
          {{- with $rule.servicesPending.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.addressesUnannounced.enabled }}
        - alert: FerrolbAddressesUnannounced
          annotations:
            summary: Service addresses are not announced
            description: '{{ "{{ $value }}" }} addresses of Services with endpoints are not announced by any node. Run kubectl ferrolb status for details.'
          {{- /* The minimum: a speaker that is cut off from gossip does not know what the others announce. */}}
          expr: min by (cluster, namespace) (ferrolb_addresses_unannounced{has_endpoints="true"}) > 0
          for: 2m
          {{- with $rule.addressesUnannounced.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if and $rule.noLeader.enabled .Values.controller.enabled }}
        - alert: FerrolbNoLeader
          annotations:
            summary: No controller assigns addresses
            description: 'No controller holds the Lease, so new Services get no address. Run kubectl ferrolb status to check the controllers.'
          {{- /* Speakers have the first metric too, so the alert also fires when no controller runs. */}}
          expr: >-
            count by (cluster, namespace) (ferrolb_watch_failures_total)
            unless max by (cluster, namespace) (ferrolb_controller_leader) == 1
          for: 2m
          {{- with $rule.noLeader.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.servicesRefused.enabled }}
        - alert: FerrolbServicesRefused
          annotations:
            summary: The API server rejects status updates of Services
            description: '{{ "{{ $value }}" }} Services cannot be updated with their address. See their UpdateStatusFailed events for the reason.'
          expr: ferrolb_services_refused > 0
          for: 5m
          {{- with $rule.servicesRefused.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.memberFlapping.enabled }}
        - alert: FerrolbMemberFlapping
          annotations:
            summary: A node is flapping
            description: '{{ "{{ $value }}" }} nodes were declared down repeatedly: their links drop packets, or their CPUs are overloaded. Run kubectl ferrolb status to find the nodes.'
          expr: max by (cluster, namespace) (ferrolb_members_flapping) > 0
          for: 1m
          {{- with $rule.memberFlapping.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.membersDisagree.enabled }}
        - alert: FerrolbMembersDisagree
          annotations:
            summary: Speakers do not see the same nodes
            description: 'Some speakers of namespace {{ "{{ $labels.namespace }}" }} see {{ "{{ $value }}" }} fewer nodes than other speakers. The network is partitioned, or the gossip keys differ (ferrolb_gossip_datagrams_total, result foreign_key).'
          expr: max by (cluster, namespace) (ferrolb_members) - min by (cluster, namespace) (ferrolb_members) > 0
          for: 2m
          {{- with $rule.membersDisagree.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.standstill.enabled }}
        - alert: FerrolbStandstill
          annotations:
            summary: A speaker stalled
            description: '{{ "{{ $labels.pod }}" }} stalled for longer than its gossip profile tolerates: its node is overloaded, or was suspended.'
          {{- /* `increase` extrapolates, so two stalls count as slightly more than two. */}}
          expr: round(increase(ferrolb_l2_standstills_total[15m])) > 2
          {{- with $rule.standstill.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.watchesFail.enabled }}
        - alert: FerrolbWatchesFail
          annotations:
            summary: Watches of the API server keep failing
            description: '{{ "{{ $value }}" }} pods lose their watches repeatedly, so they may miss changes to Services.'
          expr: count by (cluster, namespace) (rate(ferrolb_watch_failures_total[5m]) > 0.05)
          for: 10m
          {{- with $rule.watchesFail.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.speakerMissing.enabled }}
        - alert: FerrolbSpeakerMissing
          annotations:
            summary: Nodes have no ready speaker
            description: '{{ "{{ $value }}" }} nodes have no ready speaker, and announce nothing.'
          expr: >-
            kube_daemonset_status_desired_number_scheduled{namespace={{ quote .Release.Namespace }},daemonset="{{ $name }}-speaker"}
            - kube_daemonset_status_number_ready{namespace={{ quote .Release.Namespace }},daemonset="{{ $name }}-speaker"} > 0
          for: 5m
          {{- with $rule.speakerMissing.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if and $rule.podsUnreachable.enabled .Values.routeDistribution.enabled }}
        - alert: FerrolbPodsUnreachable
          annotations:
            summary: Pods of some nodes cannot be reached
            description: '{{ "{{ $value }}" }} live nodes have pods to which another node has no working route. Run kubectl ferrolb status for details.'
          expr: max by (cluster, namespace) (sum without (reason) (ferrolb_nodes_without_route{reason!="nodeDown"})) > 0
          for: 5m
          {{- with $rule.podsUnreachable.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- if $rule.fault.enabled }}
        {{- /* The codes that are left out have alerts of their own. */}}
        - alert: FerrolbFault
          annotations:
            summary: Speakers report a fault
            description: 'Speakers report the fault {{ "{{ $labels.code }}" }}. Run kubectl ferrolb status for its object and its remedy.'
          expr: max by (cluster, namespace, code) (ferrolb_faults{code!~"addressInUse|bfdDown|flapping|notAnnounced|pending"}) > 0
          for: 5m
          {{- with $rule.fault.labels }}
          labels:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- end }}
        {{- with $rule.extraAlerts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
