# kube-router as the pod network of a lab cluster, with its usual names and arguments. IPv4 only: the IPv6 rules of 2.1.0 name sets that
# do not exist.
apiVersion: v1
kind: ServiceAccount
metadata: {name: kube-router, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: kube-router}
rules:
- apiGroups: ["", discovery.k8s.io, networking.k8s.io]
  resources: [endpoints, endpointslices, namespaces, networkpolicies, nodes, pods, services]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: kube-router}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kube-router}
subjects: [{kind: ServiceAccount, name: kube-router, namespace: kube-system}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kube-router, namespace: kube-system}
spec:
  selector: {matchLabels: {k8s-app: kube-router}}
  template:
    metadata: {labels: {k8s-app: kube-router}}
    spec:
      serviceAccountName: kube-router
      priorityClassName: system-node-critical
      hostNetwork: true
      tolerations: [{operator: Exists}]
      initContainers:
      - name: install-cni
        image: kube-router:test
        imagePullPolicy: Never
        command:
        - sh
        - -ec
        - |
          cd /etc/cni/net.d
          [ ! -e 10-kuberouter.conflist ] || exit 0
          echo '{"cniVersion": "0.3.0", "name": "mynet", "plugins": [
            {"name": "kubernetes", "type": "bridge", "bridge": "kube-bridge", "isDefaultGateway": true, "ipam": {"type": "host-local"}}]}' >new
          mv new 10-kuberouter.conflist
        volumeMounts: [{name: cni, mountPath: /etc/cni/net.d}]
      containers:
      - name: kube-router
        image: kube-router:test
        imagePullPolicy: Never
        command: [kube-router]
        args:
        - --run-router=true
        - --run-firewall=true
        - --run-service-proxy=false
        - --bgp-graceful-restart=true
        # Otherwise it sends requests to the metadata address of AWS.
        - --disable-source-dest-check=false
        env:
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: KUBE_ROUTER_CNI_CONF_FILE, value: /etc/cni/net.d/10-kuberouter.conflist}
        - {name: XTABLES_LIBDIR, value: /xtables}
        resources: {requests: {cpu: 250m}}
        # Not privileged, as it shares the kernel with the lab's machine.
        securityContext: {capabilities: {add: [NET_ADMIN, NET_RAW]}}
        volumeMounts:
        - {name: cni, mountPath: /etc/cni/net.d}
        - {name: xtables, mountPath: /xtables, readOnly: true}
      volumes:
      - {name: cni, hostPath: {path: /var/lib/cni/net.d}}
      - {name: xtables, hostPath: {path: /usr/lib/ARCHITECTURE-linux-gnu/xtables}}
