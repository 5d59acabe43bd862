{{- /*
What the Prometheus operator is to scrape: pods themselves, or Services made for it. Metrics are served over TLS to clients that
may get /metrics, so the chart makes an account that may, whose token the operator hands to Prometheus.
*/}}
{{- $pod := .Values.prometheus.podMonitor }}
{{- $service := .Values.prometheus.serviceMonitor }}
{{- if and .Values.prometheus.metricsPort (or $pod.enabled $service.enabled) }}
{{- $root := . }}
{{- $name := include "ferrolb.fullname" . }}
{{- $monitor := ternary $pod $service $pod.enabled }}
{{- range $component := list "controller" "speaker" }}
{{- if (index $root.Values $component).enabled }}
{{- $own := ternary $pod (index $service $component) $pod.enabled }}
{{- if $service.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $component }}-monitor-service
  namespace: {{ $root.Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" $root | nindent 4 }}
    app.kubernetes.io/component: {{ $component }}
    ferrolb.io/monitored: {{ $component }}
spec:
  clusterIP: None
  selector:
    {{- include "ferrolb.componentLabels" (dict "root" $root "component" $component) | nindent 4 }}
  ports:
    - name: metricshttps
      port: {{ $root.Values.prometheus.metricsPort }}
      targetPort: metricshttps
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: {{ ternary "PodMonitor" "ServiceMonitor" $pod.enabled }}
metadata:
  name: {{ $name }}-{{ $component }}{{ if $service.enabled }}-monitor{{ end }}
  namespace: {{ $root.Release.Namespace }}
  labels:
    {{- $labels := merge (dict "app.kubernetes.io/component" $component) (include "ferrolb.labels" $root | fromYaml) }}
    {{- mergeOverwrite $labels (default dict $own.additionalLabels) | toYaml | nindent 4 }}
  {{- with $own.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  jobLabel: {{ $monitor.jobLabel }}
  selector:
    matchLabels:
      {{- include "ferrolb.componentLabels" (dict "root" $root "component" $component) | nindent 6 }}
      {{- if $service.enabled }}
      ferrolb.io/monitored: {{ $component }}
      {{- end }}
  namespaceSelector:
    matchNames:
      - {{ $root.Release.Namespace }}
  {{ ternary "podMetricsEndpoints" "endpoints" $pod.enabled }}:
    - port: metricshttps
      path: /metrics
      # `service` and `node` of a metric are what it is about, not where it comes from.
      honorLabels: true
      scheme: https
      authorization:
        type: Bearer
        credentials:
          name: {{ $name }}-metrics-token
          key: token
      {{- with $own.tlsConfig }}
      tlsConfig:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $monitor.interval }}
      interval: {{ . }}
      {{- end }}
      {{- with $monitor.metricRelabelings }}
      metricRelabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $monitor.relabelings }}
      relabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-metrics-reader
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-metrics-token
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
  annotations:
    kubernetes.io/service-account.name: {{ $name }}-metrics-reader
type: kubernetes.io/service-account-token
{{- if .Values.rbac.create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}:metrics-reader
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
rules:
  - nonResourceURLs: [/metrics]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}:metrics-reader
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}:metrics-reader
subjects:
  - kind: ServiceAccount
    name: {{ $name }}-metrics-reader
    namespace: {{ .Release.Namespace }}
{{- if .Values.prometheus.rbacPrometheus }}
---
# Prometheus finds what to scrape in this namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-prometheus
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [pods, services, endpoints]
    verbs: [get, list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-prometheus
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-prometheus
subjects:
  - kind: ServiceAccount
    name: {{ .Values.prometheus.serviceAccount }}
    namespace: {{ .Values.prometheus.namespace }}
{{- end }}
{{- end }}
{{- end }}
