{{- $pods := print (include "selector" .) ", app.kubernetes.io/component: speaker" }}
{{- $values := .Values.speaker }}
apiVersion: v1
kind: ConfigMap
metadata: {{ include "metadata" (list . "metallb-excludel2") }}
data:
  excludel2.yaml: 'announcedInterfacesToExclude: [^lo$, ^veth, ^cni]'
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: metallb-speaker
  namespace: {{ .Release.Namespace }}
  labels: { {{- include "labels" . }}, app.kubernetes.io/component: speaker}
spec:
  selector: {matchLabels: { {{- $pods -}} }}
  template:
    metadata: {labels: { {{- $pods -}} }}
    spec:
      serviceAccountName: metallb-speaker
      terminationGracePeriodSeconds: 0
      # The migration adds a label to this selector, and a rollback must leave the rest.
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}]
      hostNetwork: true
      containers:
      - name: speaker
        image: {{ $values.image.repository }}:{{ $values.image.tag }}
        imagePullPolicy: {{ $values.image.pullPolicy }}
        command: [{{ $values.command }}]
        args: [--port=9120]
        env:
        - {name: METALLB_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: METALLB_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: METALLB_HOST, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
        - {name: METALLB_ML_BIND_ADDR, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: METALLB_ML_BIND_PORT, value: "7946"}
        - {name: METALLB_ML_LABELS, value: "app.kubernetes.io/name=metallb,app.kubernetes.io/component=speaker"}
        - {name: METALLB_ML_SECRET_KEY_PATH, value: /etc/ml_secret_key}
        # In the host's network these are host ports. They keep ferrolb's speakers off a node until this pod is gone.
        ports:
        - {name: metricshttps, containerPort: 9120}
        - {name: memberlist-tcp, containerPort: 7946, protocol: TCP}
        - {name: memberlist-udp, containerPort: 7946, protocol: UDP}
        readinessProbe: {httpGet: {host: 127.0.0.1, path: /readyz, port: 17472}, periodSeconds: 2}
        securityContext: {{ merge (dict "capabilities" (dict "drop" (list "ALL") "add" (list "NET_RAW"))) $values.securityContext | toJson }}
        volumeMounts: [{name: key, mountPath: /etc/ml_secret_key}, {name: excluded, mountPath: /etc/metallb}]
      volumes:
      - {name: key, secret: {secretName: metallb-memberlist}}
      - {name: excluded, configMap: {name: metallb-excludel2}}
