# Traefik with one replica, as its chart installs it. It sends all requests to the pods `app=web`, through a Service of type ClusterIP.
apiVersion: v1
kind: ServiceAccount
metadata: {name: traefik}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: traefik}
rules:
  - apiGroups: ["", discovery.k8s.io, networking.k8s.io]
    resources: [services, secrets, nodes, endpointslices, ingresses, ingressclasses]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: traefik}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: traefik}
subjects: [{kind: ServiceAccount, name: traefik, namespace: default}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: traefik}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: traefik}}
  strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  template:
    metadata: {labels: {app.kubernetes.io/name: traefik}}
    spec:
      serviceAccountName: traefik
      containers:
        - name: traefik
          image: traefik:test
          imagePullPolicy: Never
          command: [/usr/local/bin/traefik]
          args: ["--entryPoints.web.address=:8080", --providers.kubernetesIngress, --global.checkNewVersion=false]
          # Traefik answers 404 until it has read the Ingress. A dead backend must not make it unready, so no readiness probe asks that.
          startupProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 1, failureThreshold: 120}
          resources: {requests: {cpu: 200m}}
---
apiVersion: v1
kind: Service
metadata: {name: app}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: app}
spec: {defaultBackend: {service: {name: app, port: {number: 80}}}}
