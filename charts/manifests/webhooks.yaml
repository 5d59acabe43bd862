# What the API server asks the controller before it stores a configuration object. The names are fixed, as other tools
# look for them; the controller puts its certificate authority into every clientConfig that names the Service below.
apiVersion: v1
kind: Service
metadata:
  name: metallb-webhook-service
  namespace: ferrolb-system
  labels:
    app.kubernetes.io/name: ferrolb
spec:
  selector:
    app.kubernetes.io/name: ferrolb
    app.kubernetes.io/component: controller
  ports:
    - port: 443
      targetPort: 9443
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: metallb-webhook-configuration
  labels:
    app.kubernetes.io/name: ferrolb
webhooks:
  - name: bgppeervalidationwebhook.metallb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
        path: /validate-metallb-io-v1beta2-bgppeer
    failurePolicy: Fail
    rules:
      - apiGroups: [metallb.io]
        apiVersions: [v1beta2]
        operations: [CREATE, UPDATE]
        resources: [bgppeers]
    sideEffects: None
  - name: ipaddresspoolvalidationwebhook.metallb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
        path: /validate-metallb-io-v1beta1-ipaddresspool
    failurePolicy: Fail
    rules:
      - apiGroups: [metallb.io]
        apiVersions: [v1beta1]
        operations: [CREATE, UPDATE]
        resources: [ipaddresspools]
    sideEffects: None
  - name: bgpadvertisementvalidationwebhook.metallb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
        path: /validate-metallb-io-v1beta1-bgpadvertisement
    failurePolicy: Fail
    rules:
      - apiGroups: [metallb.io]
        apiVersions: [v1beta1]
        operations: [CREATE, UPDATE]
        resources: [bgpadvertisements]
    sideEffects: None
  - name: communityvalidationwebhook.metallb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
        path: /validate-metallb-io-v1beta1-community
    failurePolicy: Fail
    rules:
      - apiGroups: [metallb.io]
        apiVersions: [v1beta1]
        operations: [CREATE, UPDATE]
        resources: [communities]
    sideEffects: None
  - name: bfdprofilevalidationwebhook.metallb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
        path: /validate-metallb-io-v1beta1-bfdprofile
    failurePolicy: Fail
    rules:
      - apiGroups: [metallb.io]
        apiVersions: [v1beta1]
        operations: [CREATE]
        resources: [bfdprofiles]
    sideEffects: None
  - name: l2advertisementvalidationwebhook.metallb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
        path: /validate-metallb-io-v1beta1-l2advertisement
    failurePolicy: Fail
    rules:
      - apiGroups: [metallb.io]
        apiVersions: [v1beta1]
        operations: [CREATE, UPDATE]
        resources: [l2advertisements]
    sideEffects: None
  - name: bgppeeroptionsvalidationwebhook.ferrolb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
        path: /validate-ferrolb-io-v1alpha1-bgppeeroptions
    failurePolicy: Fail
    rules:
      - apiGroups: [ferrolb.io]
        apiVersions: [v1alpha1]
        operations: [CREATE, UPDATE]
        resources: [bgppeeroptions]
    sideEffects: None
  - name: bgpadvertisementoptionsvalidationwebhook.ferrolb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
        path: /validate-ferrolb-io-v1alpha1-bgpadvertisementoptions
    failurePolicy: Fail
    rules:
      - apiGroups: [ferrolb.io]
        apiVersions: [v1alpha1]
        operations: [CREATE, UPDATE]
        resources: [bgpadvertisementoptions]
    sideEffects: None
  # A deletion must pass without a controller, or the namespace could not be deleted.
  - name: ipaddresspooldeletion.metallb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
        path: /validate-metallb-io-v1beta1-ipaddresspool
    failurePolicy: Ignore
    timeoutSeconds: 2
    rules:
      - apiGroups: [metallb.io]
        apiVersions: [v1beta1]
        operations: [DELETE]
        resources: [ipaddresspools]
    sideEffects: None
  - name: bfdprofiledeletion.metallb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
        path: /validate-metallb-io-v1beta1-bfdprofile
    failurePolicy: Ignore
    timeoutSeconds: 2
    rules:
      - apiGroups: [metallb.io]
        apiVersions: [v1beta1]
        operations: [DELETE]
        resources: [bfdprofiles]
    sideEffects: None
  - name: values.ferrolb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
        path: /validate-v1-configmap
    failurePolicy: Ignore
    timeoutSeconds: 5
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: ferrolb-system
    objectSelector:
      matchLabels:
        app.kubernetes.io/component: config
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [configmaps]
    sideEffects: None
  # Only to warn of an edit that costs a Service its address. Before Kubernetes 1.28, which has no matchConditions, remove this entry.
  - name: serviceupdate.ferrolb.io
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: metallb-webhook-service
        namespace: ferrolb-system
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
