{{- /*
What the controller and the speaker may do: what they do, and no more. charts/manifests/rbac.yaml says the same without
Helm; a test compares the two.
*/}}
{{- if .Values.rbac.create }}
{{- $name := include "ferrolb.fullname" . }}
{{- $labels := include "ferrolb.labels" . }}
{{- $controller := include "ferrolb.serviceAccountName" (dict "root" . "component" "controller") }}
{{- $speaker := include "ferrolb.serviceAccountName" (dict "root" . "component" "speaker") }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}:controller
  labels:
    {{- $labels | nindent 4 }}
rules:
  # Who asks for an address, and what a pool's serviceAllocation and the advertisements' nodeSelectors speak of.
  - apiGroups: [""]
    resources: [services, namespaces, nodes]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [services/status]
    verbs: [patch]
  # In the namespace of the Service they tell of.
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  {{- if ne .Values.controller.webhookMode "disabled" }}
  # The certificate authority goes into these two, and into no other.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations]
    resourceNames: [{{ include "ferrolb.webhookConfiguration" . }}]
    verbs: [get, list, watch, update]
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: [bgppeers.metallb.io]
    verbs: [get, list, watch, update]
  {{- end }}
  # Authenticates and authorizes clients of the metrics.
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}:speaker
  labels:
    {{- $labels | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [services, namespaces, nodes]
    verbs: [list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  {{- if include "ferrolb.hasPodNetwork" . }}
  # An admission policy limits this to the condition NetworkUnavailable of the speaker's own Node.
  - apiGroups: [""]
    resources: [nodes/status]
    verbs: [patch]
  {{- end }}
  {{- if and .Values.routeDistribution.enabled (eq (toString .Values.routeDistribution.compat) "calico") }}
  # Who peers with whom, which networks nodes have, Calico's version, and whether Calico assigns addresses to Services too.
  - apiGroups: [crd.projectcalico.org, projectcalico.org]
    resources: [bgpconfigurations, bgppeers, bgpfilters, ippools, blockaffinities, clusterinformations, kubecontrollersconfigurations, caliconodestatuses]
    verbs: [list, watch]
  # Older CRDs of Calico have no status subresource.
  - apiGroups: [crd.projectcalico.org, projectcalico.org]
    resources: [caliconodestatuses, caliconodestatuses/status]
    verbs: [patch]
  # Which of these groups is in force.
  - apiGroups: [apiregistration.k8s.io]
    resources: [apiservices]
    resourceNames: [v3.projectcalico.org]
    verbs: [get]
  {{- end }}
  # Its UID tells this cluster's speakers from those of another.
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: [kube-system]
    verbs: [get]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  # Authenticates and authorizes clients of the metrics.
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}:controller
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}:controller
subjects:
  - kind: ServiceAccount
    name: {{ $controller }}
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}:speaker
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}:speaker
subjects:
  - kind: ServiceAccount
    name: {{ $speaker }}
    namespace: {{ .Release.Namespace }}
---
# What both read in their own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-pod-lister
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  # The own pod: what is written for it goes with it.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
  # Configuration of the chart.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [list, watch]
  # Passwords of peers, the certificate of the webhooks.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch]
  - apiGroups: [metallb.io]
    resources: [addresspools, bfdprofiles, bgpadvertisements, bgppeers, communities, ipaddresspools, l2advertisements]
    verbs: [list, watch]
  - apiGroups: [ferrolb.io]
    resources: [bgpadvertisementoptions, bgppeeroptions]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-controller
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  # The certificate of the webhooks and the key of gossip. A name cannot restrict what does not exist yet.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "ferrolb.webhookSecret" . }}]
    verbs: [update]
  # Removing the owners of an object needs the right to delete it where OwnerReferencesPermissionEnforcement is on.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "ferrolb.gossipSecret" . }}]
    verbs: [update, delete]
  # One of several replicas assigns addresses.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ include "ferrolb.lease" . }}]
    verbs: [get, update]
  - apiGroups: [metallb.io]
    resources: [ipaddresspools/status]
    verbs: [patch]
  # Which addresses of a pool hosts of the nodes' networks cannot use for a Service.
  - apiGroups: [ferrolb.io]
    resources: [nodenetworks]
    verbs: [list, watch]
  - apiGroups: [metallb.io]
    resources: [configurationstates]
    verbs: [create]
  - apiGroups: [metallb.io]
    resources: [configurationstates]
    resourceNames: [controller]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [metallb.io]
    resources: [configurationstates/status]
    resourceNames: [controller]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-speaker
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  # One object per Service and node; their names are not known beforehand.
  - apiGroups: [metallb.io]
    resources: [servicel2statuses, servicebgpstatuses]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [metallb.io]
    resources: [servicel2statuses/status, servicebgpstatuses/status]
    verbs: [patch]
  - apiGroups: [metallb.io]
    resources: [configurationstates]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [metallb.io]
    resources: [configurationstates/status]
    verbs: [patch]
  # One object per node and peer, and one per node.
  - apiGroups: [ferrolb.io]
    resources: [bgpsessionstatuses, nodebgpstatuses]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [ferrolb.io]
    resources: [bgpsessionstatuses/status, nodebgpstatuses/status]
    verbs: [patch]
  # One object per node. To change its owner takes the right to delete it, where the API server checks that.
  - apiGroups: [ferrolb.io]
    resources: [nodenetworks]
    verbs: [create, patch, delete]
  {{- if or .Values.speaker.keepConnections (include "ferrolb.keepsReturnPath" .) }}
  # A speaker that stops removes its packet rules if no other one will follow.
  - apiGroups: [apps]
    resources: [daemonsets]
    resourceNames: [{{ $name }}-speaker]
    verbs: [get]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-pod-lister
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-pod-lister
subjects:
  - kind: ServiceAccount
    name: {{ $controller }}
    namespace: {{ .Release.Namespace }}
  - kind: ServiceAccount
    name: {{ $speaker }}
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-controller
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-controller
subjects:
  - kind: ServiceAccount
    name: {{ $controller }}
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-speaker
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-speaker
subjects:
  - kind: ServiceAccount
    name: {{ $speaker }}
    namespace: {{ .Release.Namespace }}
{{- end }}
