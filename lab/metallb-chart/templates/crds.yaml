{{- /*
The CRDs are templates without labels and without a resource policy: `helm uninstall` deletes them, and every custom resource with them.
This is what a migration has to prevent.
*/}}
{{- range $path, $_ := .Files.Glob "schemas/*.yaml" }}
{{- $crd := $.Files.Get $path | fromYaml }}
{{- $_ := set $crd.metadata "annotations" (dict "controller-gen.kubebuilder.io/version" "v0.19.0") }}
{{- if eq $crd.spec.names.kind "BGPPeer" }}
{{- $service := dict "name" "metallb-webhook-service" "namespace" $.Release.Namespace "path" "/convert" }}
{{- $webhook := dict "clientConfig" (dict "service" $service) "conversionReviewVersions" (list "v1beta1" "v1beta2") }}
{{- $_ := set $crd.spec "conversion" (dict "strategy" "Webhook" "webhook" $webhook) }}
{{- end }}
---
{{ toYaml $crd }}
{{- end }}
{{- if .Values.frrk8s.enabled }}
---
# Stands for the subchart of FRR-K8s: a CRD of the release in another API group.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: frrconfigurations.frrk8s.metallb.io}
spec:
  group: frrk8s.metallb.io
  scope: Namespaced
  names: {kind: FRRConfiguration, plural: frrconfigurations}
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
{{- end }}
