{{- if .Values.controller.enabled }}
{{- $values := .Values.controller }}
{{- $own := dict "root" . "component" "controller" }}
{{- $hasLabelKeys := semverCompare ">=1.27-0" .Capabilities.KubeVersion.Version }}
{{- /* Control plane nodes are used unless the cluster is known to have enough others. */}}
{{- $tolerations := default list $values.tolerations }}
{{- if not (include "ferrolb.hasNodeForEachController" (dict "root" . "tolerations" $tolerations)) }}
{{- range list "master" "control-plane" }}
{{- $tolerations = append $tolerations (dict "key" (print "node-role.kubernetes.io/" .) "operator" "Exists" "effect" "NoSchedule") }}
{{- end }}
{{- end }}
{{- /* Without matchLabelKeys, an old pod would make its node look taken, and both new pods could share the other one. */}}
{{- $strategy := default dict $values.strategy | deepCopy }}
{{- if and (not $hasLabelKeys) (gt (int $values.replicas) 1) (eq (toJson $strategy) `{"type":"RollingUpdate"}`) }}
{{- $_ := set $strategy "rollingUpdate" (dict "maxSurge" 0 "maxUnavailable" 1) }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "ferrolb.fullname" . }}-controller
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
spec:
  replicas: {{ $values.replicas }}
  {{- with $values.revisionHistoryLimit }}
  revisionHistoryLimit: {{ . }}
  {{- end }}
  strategy:
    {{- toYaml $strategy | nindent 4 }}
  selector:
    matchLabels:
      {{- include "ferrolb.componentLabels" $own | nindent 6 }}
  template:
    metadata:
      labels:
        {{- mergeOverwrite (deepCopy (default dict $values.labels)) (include "ferrolb.componentLabels" $own | fromYaml) | toYaml | nindent 8 }}
      {{- with include "ferrolb.podAnnotations" $own }}
      annotations:
        {{- . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "ferrolb.serviceAccountName" $own }}
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with $values.runtimeClassName }}
      runtimeClassName: {{ . }}
      {{- end }}
      {{- $security := default dict $values.securityContext }}
      {{- if .Values.openshift.enabled }}
      {{- $security = omit $security "runAsUser" "runAsGroup" "fsGroup" }}
      {{- end }}
      {{- with $security }}
      securityContext:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: controller
          image: {{ include "ferrolb.image" $own }}
          {{- with include "ferrolb.pullPolicy" $own }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command:
            - {{ include "ferrolb.command" $own }}
          args:
            {{- include "ferrolb.commonArgs" $own | trim | nindent 12 }}
            - --lease-name={{ include "ferrolb.lease" . }}
            {{- if and .Values.speaker.enabled (not .Values.speaker.gossip.existingSecret) }}
            - --{{ ternary "gossip-secret" "ml-secret-name" (eq (include "ferrolb.gossipSecretKey" .) "keys") }}={{ include "ferrolb.gossipSecret" . }}
            {{- end }}
            - --webhook-mode={{ $values.webhookMode }}
            {{- if ne $values.webhookMode "disabled" }}
            - --cert-service-name={{ include "ferrolb.webhookService" . }}
            - --webhook-secret={{ include "ferrolb.webhookSecret" . }}
            {{- end }}
            {{- if .Values.speaker.nodeSummaries }}
            - --node-summaries
            {{- end }}
            {{- if .Values.nodeFailure.failEndpoints }}
            - --fail-endpoints
            - --fail-endpoints-max-unavailable={{ .Values.nodeFailure.maxUnavailable }}
            {{- end }}
            {{- with include "ferrolb.extraArgs" $own }}
            {{- . | trim | nindent 12 }}
            {{- end }}
          env:
            - name: FERROLB_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: METALLB_POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - name: probes
              containerPort: {{ $values.livenessProbe.port }}
            {{- with .Values.prometheus.metricsPort }}
            - name: metricshttps
              containerPort: {{ . }}
            {{- end }}
            {{- if ne $values.webhookMode "disabled" }}
            - name: webhooks
              containerPort: 9443
            {{- end }}
          # Alive: it answers at all. Ready: the configuration was read, and webhooks can be answered.
          {{- if $values.livenessProbe.enabled }}
          livenessProbe:
            {{- include "ferrolb.probe" (dict "probe" $values.livenessProbe "path" "/healthz" "port" "probes") | nindent 12 }}
          {{- end }}
          {{- if $values.readinessProbe.enabled }}
          readinessProbe:
            {{- include "ferrolb.probe" (dict "probe" $values.readinessProbe "path" "/readyz" "port" "probes") | nindent 12 }}
          {{- end }}
          {{- with $values.resources }}
          resources:
            {{- include "ferrolb.resources" . | nindent 12 }}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          {{- if include "ferrolb.metricsSecret" $own }}
          volumeMounts:
            - name: metrics-certificate
              mountPath: /etc/metrics
              readOnly: true
          {{- end }}
        {{- with $values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with include "ferrolb.metricsSecret" $own }}
      volumes:
        - name: metrics-certificate
          secret:
            secretName: {{ . }}
      {{- end }}
      nodeSelector:
        {{- mergeOverwrite (dict "kubernetes.io/os" "linux") (default dict $values.nodeSelector) | toYaml | nindent 8 }}
      {{- with $values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $values.topologySpreadConstraints }}
        {{- $selector := dict "matchLabels" (include "ferrolb.componentLabels" $own | fromYaml) }}
        {{- list (merge (deepCopy .) (dict "labelSelector" $selector)) | toYaml | nindent 8 }}
        {{- else }}
        # No two on a node where there is another, so that one is left when a node dies.
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          {{- if and $hasLabelKeys (include "ferrolb.hasNodeForEachController" (dict "root" $ "tolerations" $tolerations)) }}
          # With a mere preference, all would take the first node that becomes ready.
          whenUnsatisfiable: DoNotSchedule
          {{- else }}
          # Tainted nodes count as empty ones, so a requirement could leave a replica pending for ever.
          whenUnsatisfiable: ScheduleAnyway
          {{- end }}
          {{- if $hasLabelKeys }}
          # The pods that an update replaces do not count.
          matchLabelKeys: [pod-template-hash]
          {{- end }}
          labelSelector:
            matchLabels:
              {{- include "ferrolb.componentLabels" $own | nindent 14 }}
        {{- end }}
      tolerations:
        {{- with $tolerations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        # Instead of 300 s. The first toleration that matches a taint counts.
        {{- range list "unreachable" "not-ready" }}
        - key: node.kubernetes.io/{{ . }}
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 15
        {{- end }}
{{- if and $values.podDisruptionBudget.enabled (gt (int $values.replicas) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "ferrolb.fullname" . }}-controller
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
spec:
  maxUnavailable: {{ $values.podDisruptionBudget.maxUnavailable }}
  {{- if semverCompare ">=1.26-0" .Capabilities.KubeVersion.Version }}
  # One that does not work anyway keeps no node from being drained.
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels:
      {{- include "ferrolb.componentLabels" $own | nindent 6 }}
{{- end }}
{{- end }}
