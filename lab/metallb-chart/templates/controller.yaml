{{- $pods := print (include "selector" .) ", app.kubernetes.io/component: controller" }}
{{- $values := .Values.controller }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: metallb-controller
  namespace: {{ .Release.Namespace }}
  labels: { {{- include "labels" . }}, app.kubernetes.io/component: controller}
# Without `replicas`: an upgrade by Helm does not undo the migration's scaling to 0.
spec:
  selector: {matchLabels: { {{- $pods -}} }}
  template:
    metadata: {labels: { {{- $pods -}} }}
    spec:
      serviceAccountName: metallb-controller
      terminationGracePeriodSeconds: 0
      containers:
      - name: controller
        image: {{ $values.image.repository }}:{{ $values.image.tag }}
        imagePullPolicy: {{ $values.image.pullPolicy }}
        command: [{{ $values.command }}]
        args: [--port=9120, --webhook-mode=enabled]
        env:
        - {name: METALLB_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        # The controller creates the speakers' key, in a Secret that its Deployment owns.
        - {name: METALLB_ML_SECRET_NAME, value: metallb-memberlist}
        - {name: METALLB_DEPLOYMENT, value: metallb-controller}
        ports: [{name: metricshttps, containerPort: 9120}, {name: webhook-server, containerPort: 9443}]
        readinessProbe: {httpGet: {path: /readyz, port: 17472}, periodSeconds: 2}
        volumeMounts: [{name: certificate, mountPath: /tmp/k8s-webhook-server/serving-certs, readOnly: true}]
      volumes: [{name: certificate, secret: {secretName: metallb-webhook-cert}}]
