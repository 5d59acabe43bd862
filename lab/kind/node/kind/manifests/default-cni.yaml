# kind adds the variable CONTROL_PLANE_ENDPOINT to a manifest with these words: would you kindly patch this file
apiVersion: v1
kind: ServiceAccount
metadata: {name: network-plugin, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: network-plugin}
rules:
- {apiGroups: [""], resources: [nodes], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: network-plugin}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: network-plugin}
subjects:
- {kind: ServiceAccount, name: network-plugin, namespace: kube-system}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: network-plugin, namespace: kube-system}
spec:
  selector: {matchLabels: {app: network-plugin}}
  template:
    metadata: {labels: {app: network-plugin}}
    spec:
      hostNetwork: true
      serviceAccountName: network-plugin
      priorityClassName: system-node-critical
      tolerations: [{operator: Exists}]
      containers:
      - name: network-plugin
        image: PROXY_IMAGE
        command: [network-plugin]
        env:
        - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        resources: {requests: {cpu: 100m}}
        securityContext: {capabilities: {add: [NET_ADMIN]}}
        volumeMounts: [{name: configuration, mountPath: /etc/cni/net.d}]
      volumes:
      - {name: configuration, hostPath: {path: /etc/cni/net.d, type: DirectoryOrCreate}}
