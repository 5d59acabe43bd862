{{- /*
Routes to pods outlive the speakers, so that none is missing while these are updated. They go before the release is uninstalled, and before
an upgrade that turns distribution off: the speakers of that upgrade have no right to remove them.

The Job is rendered only where Helm talks to a cluster; elsewhere `lookup` returns nothing, not even an empty list. `helm template` prints
hooks like other objects, and kubectl would run the Job at once.
*/}}
{{- $routes := .Values.routeDistribution }}
{{- $event := "" }}
{{- if $routes.enabled }}
{{- if and (not $routes.compat) $routes.removeOnUninstall .Values.speaker.enabled }}{{ $event = "pre-delete" }}{{ end }}
{{- else if include "ferrolb.turnsRoutesOff" . }}
{{- $event = "pre-upgrade" }}
{{- end }}
{{- if and $event (lookup "v1" "ConfigMap" .Release.Namespace "") }}
{{- $own := dict "root" . "component" "speaker" }}
{{- $name := printf "%s-remove-routes" (include "ferrolb.fullname" .) }}
{{- $controller := "" }}
{{- if and (include "ferrolb.hasPodNetwork" .) .Values.controller.enabled }}
{{- $controller = printf "%s-controller" (include "ferrolb.fullname" .) }}
{{- end }}
{{- $labels := include "ferrolb.labels" . }}
{{- $hook := printf "helm.sh/hook: %s\nhelm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed" $event }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- $hook | nindent 4 }}
    helm.sh/hook-weight: "-1"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- $hook | nindent 4 }}
    helm.sh/hook-weight: "-1"
rules:
  # Turns routeDistribution off.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [config]
    verbs: [patch]
  # Also where the ConfigMap was deleted. A name cannot restrict what does not exist yet.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create]
  # Asks the speakers whether routes are left.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods/exec]
    verbs: [create, get]
  {{- with $controller }}
  # The controller's pods can end only while their nodes have a CNI configuration.
  - apiGroups: [apps]
    resources: [deployments/scale]
    resourceNames: [{{ . }}]
    verbs: [patch]
  {{- end }}
  {{- if .Values.openshift.enabled }}
  # Its pod has the node's network, and a user of its own choice.
  - apiGroups: [security.openshift.io]
    resources: [securitycontextconstraints]
    resourceNames: [privileged]
    verbs: [use]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- $hook | nindent 4 }}
    helm.sh/hook-weight: "-1"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- $hook | nindent 4 }}
spec:
  backoffLimit: 0
  # The command gives up after two minutes at most. A pod that cannot start ends the Job before Helm's timeout of five minutes.
  activeDeadlineSeconds: 150
  template:
    metadata:
      labels:
        app.kubernetes.io/component: remove-routes
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      # The host's network has no pods behind it.
      hostNetwork: true
      securityContext:
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - operator: Exists
      containers:
        - name: remove-routes
          image: {{ include "ferrolb.image" $own }}
          {{- with include "ferrolb.pullPolicy" $own }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command: [/usr/local/bin/ferrolb, remove-routes, --yes, --keep-going, --namespace={{ .Release.Namespace }}]
          {{- with $controller }}
          args: [--scale-down={{ . }}]
          {{- end }}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65534
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
{{- end }}
