{{- /*
What the API server asks the controller before it stores a configuration object. The names are fixed, as other tools look
for them; the controller puts its certificate authority into every clientConfig that names the Service below. The Service
is there whenever the controller is: the conversion of BGPPeer goes through it, too.
*/}}
{{- if and .Values.controller.enabled (ne .Values.controller.webhookMode "disabled") }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ferrolb.webhookService" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
spec:
  selector:
    {{- include "ferrolb.componentLabels" (dict "root" . "component" "controller") | nindent 4 }}
  ports:
    - name: webhooks
      port: 443
      targetPort: webhooks
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: {{ include "ferrolb.webhookConfiguration" . }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
webhooks:
{{- $checks := list
  (list "metallb.io" "v1beta2" "bgppeer" "bgppeers" (list "CREATE" "UPDATE"))
  (list "metallb.io" "v1beta1" "ipaddresspool" "ipaddresspools" (list "CREATE" "UPDATE"))
  (list "metallb.io" "v1beta1" "bgpadvertisement" "bgpadvertisements" (list "CREATE" "UPDATE"))
  (list "metallb.io" "v1beta1" "community" "communities" (list "CREATE" "UPDATE"))
  (list "metallb.io" "v1beta1" "bfdprofile" "bfdprofiles" (list "CREATE"))
  (list "metallb.io" "v1beta1" "l2advertisement" "l2advertisements" (list "CREATE" "UPDATE"))
  (list "ferrolb.io" "v1alpha1" "bgppeeroptions" "bgppeeroptions" (list "CREATE" "UPDATE"))
  (list "ferrolb.io" "v1alpha1" "bgpadvertisementoptions" "bgpadvertisementoptions" (list "CREATE" "UPDATE"))
}}
{{- range $check := $checks }}
{{- $group := index $check 0 }}
{{- $version := index $check 1 }}
{{- $kind := index $check 2 }}
  - name: {{ $kind }}validationwebhook.{{ $group }}
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: {{ include "ferrolb.webhookService" $ }}
        namespace: {{ $.Release.Namespace }}
        path: /validate-{{ $group | replace "." "-" }}-{{ $version }}-{{ $kind }}
    failurePolicy: {{ $.Values.crds.validationFailurePolicy }}
    rules:
      - apiGroups: [{{ $group }}]
        apiVersions: [{{ $version }}]
        operations: [{{ join ", " (index $check 4) }}]
        resources: [{{ index $check 3 }}]
    sideEffects: None
{{- end }}
  # A deletion must pass without a controller, or the namespace could not be deleted.
{{- range $kind := list "ipaddresspool" "bfdprofile" }}
  - name: {{ $kind }}deletion.metallb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: {{ include "ferrolb.webhookService" $ }}
        namespace: {{ $.Release.Namespace }}
        path: /validate-metallb-io-v1beta1-{{ $kind }}
    failurePolicy: Ignore
    timeoutSeconds: 2
    rules:
      - apiGroups: [metallb.io]
        apiVersions: [v1beta1]
        operations: [DELETE]
        resources: [{{ $kind }}s]
    sideEffects: None
{{- end }}
  # The values. They must pass without a controller: an installation has none yet, and an upgrade may be its repair.
  - name: values.ferrolb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: {{ include "ferrolb.webhookService" $ }}
        namespace: {{ $.Release.Namespace }}
        path: /validate-v1-configmap
    failurePolicy: Ignore
    timeoutSeconds: 5
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ $.Release.Namespace | quote }}
    objectSelector:
      matchLabels:
        app.kubernetes.io/component: config
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [configmaps]
    sideEffects: None
{{- if semverCompare ">=1.28.0-0" .Capabilities.KubeVersion.Version }}
  # Only to warn of an edit that costs a Service its address.
  - name: serviceupdate.ferrolb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: {{ include "ferrolb.webhookService" $ }}
        namespace: {{ $.Release.Namespace }}
        path: /validate-v1-service
    failurePolicy: Ignore
    timeoutSeconds: 1
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [services]
    matchConditions:
      - name: has-address
        expression: object.spec.type == 'LoadBalancer' && has(oldObject.status.loadBalancer.ingress)
    sideEffects: None
{{- end }}
{{- end }}
