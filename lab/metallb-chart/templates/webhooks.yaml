# ferrolb's chart has objects of the same three names. MetalLB's controller fills the Secret.
apiVersion: v1
kind: Secret
metadata: {{ include "metadata" (list . "metallb-webhook-cert") }}
---
apiVersion: v1
kind: Service
metadata: {{ include "metadata" (list . "metallb-webhook-service") }}
spec:
  selector: { {{- include "selector" . }}, app.kubernetes.io/component: controller}
  ports: [{port: 443, targetPort: 9443}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: metallb-webhook-configuration
  labels: { {{- include "labels" . -}} }
webhooks:
{{- $plurals := dict "bfdprofile" "bfdprofiles" "bgpadvertisement" "bgpadvertisements" "bgppeer" "bgppeers" "community" "communities"
  "ipaddresspool" "ipaddresspools" "l2advertisement" "l2advertisements" }}
{{- range $kind, $plural := $plurals }}
{{- $version := eq $kind "bgppeer" | ternary "v1beta2" "v1beta1" }}
- name: {{ $kind }}validationwebhook.metallb.io
  clientConfig:
    service: {name: metallb-webhook-service, namespace: {{ $.Release.Namespace }}, path: /validate-metallb-io-{{ $version }}-{{ $kind }}}
  rules:
  - apiGroups: [metallb.io]
    apiVersions: [{{ $version }}]
    resources: [{{ $plural }}]
    operations: [CREATE, {{ eq $kind "bfdprofile" | ternary "DELETE" "UPDATE" }}]
  failurePolicy: Fail
  sideEffects: None
  admissionReviewVersions: [v1]
{{- end }}
