# What is added to ../rbac.yaml where both programs run with --fail-endpoints: see docs/ingress.md.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ferrolb-system:node-failure
  labels:
    app.kubernetes.io/name: ferrolb
rules:
  # The pods of a dead node, whose condition Ready is set to False.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch]
  # A pod without a replacement stays ready.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: ferrolb-system:node-failure
  labels:
    app.kubernetes.io/name: ferrolb
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: ferrolb-system:node-failure
subjects:
  - kind: ServiceAccount
    name: controller
    namespace: ferrolb-system
---
# Whether a node's kubelet is alive.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: node-leases
  namespace: kube-node-lease
  labels:
    app.kubernetes.io/name: ferrolb
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: node-leases
  namespace: kube-node-lease
  labels:
    app.kubernetes.io/name: ferrolb
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: node-leases
subjects:
  - kind: ServiceAccount
    name: controller
    namespace: ferrolb-system
---
# What speakers report.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: controller-node-failure
  namespace: ferrolb-system
  labels:
    app.kubernetes.io/name: ferrolb
rules:
  - apiGroups: [ferrolb.io]
    resources: [nodehealthreports]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: controller-node-failure
  namespace: ferrolb-system
  labels:
    app.kubernetes.io/name: ferrolb
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: controller-node-failure
subjects:
  - kind: ServiceAccount
    name: controller
    namespace: ferrolb-system
---
# Which nodes are dead.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: speaker-node-failure
  namespace: ferrolb-system
  labels:
    app.kubernetes.io/name: ferrolb
rules:
  - apiGroups: [ferrolb.io]
    resources: [nodehealthreports]
    verbs: [create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: speaker-node-failure
  namespace: ferrolb-system
  labels:
    app.kubernetes.io/name: ferrolb
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: speaker-node-failure
subjects:
  - kind: ServiceAccount
    name: speaker
    namespace: ferrolb-system
