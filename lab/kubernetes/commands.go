//go:build commands

// Package kubernetes pins what the tests run of other projects. In one module, what they share is
// compiled once; some libraries are newer in it than those that Kubernetes was released with. It can't be
// installed with `go install pkg@version` because its go.mod replaces its staging modules; this module
// repeats those replacements.
package kubernetes

import (
	_ "github.com/metallb/frr-k8s/cmd/frr-k8s-controller"
	_ "github.com/metallb/frr-k8s/cmd/metrics"
	_ "github.com/metallb/frr-k8s/cmd/status"
	_ "github.com/metallb/frr-k8s/cmd/statuscleaner"
	_ "go.etcd.io/etcd/server/v3"
	_ "go.universe.tf/metallb/controller"
	_ "go.universe.tf/metallb/speaker"
	_ "helm.sh/helm/v3/cmd/helm"
	_ "k8s.io/kubernetes/cmd/kube-apiserver"
	_ "k8s.io/kubernetes/cmd/kube-controller-manager"
	_ "k8s.io/kubernetes/cmd/kube-proxy"
	_ "k8s.io/kubernetes/cmd/kube-scheduler"
	_ "k8s.io/kubernetes/cmd/kubectl"
	_ "k8s.io/kubernetes/cmd/kubelet"
	_ "k8s.io/kubernetes/test/images/agnhost"
)
