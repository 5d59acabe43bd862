{{- /*
The roles have the names of MetalLB's, so a role of the same name in ferrolb's chart fails the tests. Their rules are coarser.
*/}}
{{- range $component := list "controller" "speaker" }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{ include "metadata" (list $ (print "metallb-" $component)) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: metallb:{{ $component }}
  labels: { {{- include "labels" $ -}} }
rules:
- {apiGroups: ["", discovery.k8s.io], resources: [namespaces, nodes, services, endpoints, endpointslices], verbs: [get, list, watch]}
- {apiGroups: [""], resources: [events], verbs: [create, patch]}
- {apiGroups: [metallb.io], resources: ["*"], verbs: ["*"]}
{{- if eq $component "controller" }}
- {apiGroups: [""], resources: [services/status], verbs: [update]}
# The controller writes the certificate of its webhooks into these.
- apiGroups: [admissionregistration.k8s.io, apiextensions.k8s.io]
  resources: [validatingwebhookconfigurations, customresourcedefinitions]
  verbs: [get, list, watch, patch, update]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: metallb:{{ $component }}
  labels: { {{- include "labels" $ -}} }
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "metallb:{{ $component }}"}
subjects: [{kind: ServiceAccount, name: metallb-{{ $component }}, namespace: {{ $.Release.Namespace }}}]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ include "metadata" (list . "metallb-pod-lister") }}
rules:
- {apiGroups: [""], resources: [pods, configmaps, secrets], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ include "metadata" (list . "metallb-pod-lister") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: metallb-pod-lister}
subjects: [{kind: ServiceAccount, name: metallb-controller}, {kind: ServiceAccount, name: metallb-speaker}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ include "metadata" (list . "metallb-controller") }}
rules:
- {apiGroups: [""], resources: [secrets], verbs: ["*"]}
- {apiGroups: [apps], resources: [deployments], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ include "metadata" (list . "metallb-controller") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: metallb-controller}
subjects: [{kind: ServiceAccount, name: metallb-controller}]
