#!/bin/bash
# Gets what the tests run of other projects, and prints the folder that holds it on stdout, progress on stderr:
#   get.sh          etcd, kube-apiserver and kubectl, for the API server tier
#   get.sh cluster  also what runs a node and the rest of a control plane, for the cluster tier
#   get.sh helm     Helm 3
#   get.sh helm4    Helm 4
#   get.sh metallb  MetalLB's controller and speaker, for the comparisons and the tests of the migration from it
#   get.sh metallb-chart  MetalLB's chart, which includes that of FRR-K8s
#   get.sh frr-k8s  image.tar with FRR-K8s and Debian's FRR, which run BGP in MetalLB's default mode
#   get.sh flannel  flanneld and the CNI plugin flannel, for the tests beside it
#   get.sh kube-router  kube-router, for the test of the migration from it
#   get.sh traefik  Traefik, for the tests behind an ingress; needs micromamba
#   get.sh conformance  Kubernetes' network tests, and the image that they start
#
# KUBERNETES=1.25 selects the version of Kubernetes. That of go.mod is built from source (14 minutes of processor time); any other is
# conda-forge's build, and needs micromamba. The default is `usual` below, and without micromamba that of go.mod.
# KUBEBUILDER_ASSETS=DIR with all programs of Kubernetes in it is used as it is.
#
# Helm is conda-forge's build too where micromamba is installed. The rest is built from the module in this folder, and Helm 4 from its own
# module. All is kept per user and version.
#
# Exit code 3: Go or micromamba is missing; what needs them is to be skipped.
set -euo pipefail
cd "$(dirname "$0")"

say() { echo "kubernetes: $*" >&2; }

# `make test` sets this, so that a test in the wrong tier fails also where the programs are cached.
if [[ -n ${FERROLB_WITHOUT_KUBERNETES:-} ]]; then
  say "'make test' runs without Kubernetes, Helm and Go: put this test into a module with_kubernetes, which 'make test-cluster' runs"
  exit 1
fi

usual=1.34
helm3=3.19.0
helm4=4.2.0
traefik=3.7.1
kube_router=2.1.0
flannel=0.27.4
# The last release of the standard CNI plugins that has the plugin flannel.
flannel_plugin=0.9.1
assets=${KUBEBUILDER_ASSETS:-} instead=", or set KUBEBUILDER_ASSETS"
programs=(etcd kube-apiserver kubectl)
case ${1:-} in
  "") ;;
  # Kubebuilder's own archive has no kubelet: what it lacks for a cluster is built.
  cluster) programs+=(kube-controller-manager kubelet kube-proxy kube-scheduler) ;;
  helm | helm4) programs=(helm) assets="" instead="" ;;
  metallb) programs=(controller speaker) assets="" instead="" ;;
  metallb-chart) programs=(templates) assets="" instead="" ;;
  frr-k8s) programs=(frr-k8s frr-metrics frr-status statuscleaner) assets="" instead="" ;;
  flannel) programs=(flanneld flannel) assets="" instead="" ;;
  kube-router) programs=(kube-router) assets="" instead="" ;;
  traefik) programs=(traefik) assets="" instead="" ;;
  conformance) programs=(network.test) assets="" instead="" ;;
  *) say "unknown: '$1'; known are cluster, helm, helm4, metallb, metallb-chart, frr-k8s, flannel, kube-router, traefik and conformance"; exit 2 ;;
esac
frr_k8s=github.com/metallb/frr-k8s
package() {
  case $1 in
    etcd) echo go.etcd.io/etcd/server/v3 ;;
    helm) echo helm.sh/helm/v3/cmd/helm ;;
    controller | speaker) echo "go.universe.tf/metallb/$1" ;;
    frr-k8s) echo $frr_k8s/cmd/frr-k8s-controller ;;
    frr-metrics | frr-status | statuscleaner) echo "$frr_k8s/cmd/${1#frr-}" ;;
    *) echo "k8s.io/kubernetes/cmd/$1" ;;
  esac
}
version() { awk -v module="$1" '$1 == module && $2 ~ /^v/ { print $2 }' go.mod; }
complete() { # folder
  local program
  [[ $1 != */frr-k8s-* || -f $1/image.tar ]] || return 1
  for program in "${programs[@]}"; do [[ -x $1/$program ]] || return 1; done
}

if [[ -n $assets ]]; then
  if complete "$assets"; then echo "$assets"; exit 0; fi
  [[ ${1:-} == cluster ]] || { say "KUBEBUILDER_ASSETS=$assets lacks one of: ${programs[*]}"; exit 1; }
fi
kubernetes=$(version k8s.io/kubernetes)
cache=${FERROLB_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ferrolb}
IFS=. read -r major minor _ <<<"${kubernetes#v}"
command -v micromamba >/dev/null || usual=$major.$minor
selected=${KUBERNETES:-$usual}
[[ $selected =~ ^1\.[0-9]+$ ]] || { say "KUBERNETES=$selected: give a minor version, such as 1.25 or $major.$minor"; exit 2; }

# `packages` are those of conda-forge, and `installed` the programs in them.
folder=$cache/kubernetes-$(sha256sum <go.sum | head -c 8) packages=()
case ${1:-} in
  "" | cluster)
    folder+=/$selected
    installed=(kube-{apiserver,controller-manager,proxy,scheduler} kubelet kubectl)
    [[ $selected == "$major.$minor" ]] || packages=(kubernetes-{server,node,client}"=$selected")
    ;;
  helm) folder=$cache/helm-$helm3 packages=("kubernetes-helm=$helm3") installed=(helm) ;;
  helm4) folder=$cache/helm-$helm4 packages=("kubernetes-helm=$helm4") installed=(helm) ;;
  traefik) folder=$cache/traefik-$traefik packages=("traefik=$traefik") installed=(traefik) ;;
  kube-router) folder=$cache/kube-router-$kube_router ;;
  conformance) folder+=/conformance-$(cat conformance/* | sha256sum | head -c 8) ;;
  frr-k8s) folder+=/frr-k8s-$(sha256sum <frr-k8s/image.sh | head -c 8) ;;
  flannel) folder+=/flannel-$flannel-$flannel_plugin ;;
  *) folder+=/$1 ;;
esac
if complete "$folder"; then echo "$folder"; exit 0; fi
command -v go >/dev/null || { say "go is missing (1.27 or newer): install it$instead"; exit 3; }

# Two at once would only build the same twice.
mkdir -p "$folder"
exec 9>"$folder/.lock"
flock 9

# With the same flags, all builds share Go's cache. Nobody debugs the programs, and what only debuggers read takes time to make.
export CGO_ENABLED=0
flags=(-trimpath -gcflags=all=-dwarf=false)

# In a copy of this module, Flannel finds most of its libraries compiled, and does not change the versions of MetalLB's.
build_flannel() (
  module=github.com/flannel-io/flannel
  work=$(mktemp --directory "$folder/.work.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  cp go.mod go.sum "$work"
  cd "$work"
  go get "$module@v$flannel"

  # Two backends are left out: udp needs cgo, which shares nothing with the other builds, and tencentvpc is large.
  grep -vE '/backend/(udp|tencentvpc)"$' "$(go list -m -f '{{.Dir}}' $module)/main.go" >main.go
  go build "${flags[@]}" -ldflags "-s -w -X $module/pkg/version.Version=v$flannel" -o flanneld main.go
  GOBIN=$work go install "${flags[@]}" -ldflags "-s -w" "github.com/containernetworking/plugins/plugins/meta/flannel@v$flannel_plugin"
  mv "${programs[@]}" "$folder"
)
if [[ ${1:-} == flannel ]] && ! complete "$folder"; then
  say "building Flannel $flannel once into $folder ..."
  build_flannel >&2
fi

if [[ ${1:-} == kube-router ]] && ! complete "$folder"; then
  say "building kube-router $kube_router once into $folder ..."
  module=github.com/cloudnativelabs/kube-router/v2
  GOBIN=$folder/.go go install "${flags[@]}" -ldflags "-s -w -X $module/pkg/version.Version=v$kube_router" "$module/cmd/kube-router@v$kube_router" >&2
  mv "$folder/.go/kube-router" "$folder"
fi

if [[ ${1:-} == conformance ]] && ! complete "$folder"; then
  say "building Kubernetes' network tests once into $folder ..."
  go build "${flags[@]}" -ldflags "-s -w" -o "$folder/agnhost" k8s.io/kubernetes/test/images/agnhost >&2
  conformance/image.sh "$folder/agnhost" "$folder/agnhost.tar" >&2
  go test -c -vet=off "${flags[@]}" -ldflags "-s -w" -o "$folder/network.test" ./conformance >&2
fi

# Prints the folder with the source of a module.
source_of() { go mod download "$1" >&2 && go list -m -f '{{.Dir}}' "$1"; }

if [[ ${1:-} == metallb-chart ]] && ! complete "$folder"; then
  chart=$(source_of go.universe.tf/metallb)/charts/metallb
  # The templates come last, since they mark the folder as complete.
  cp --recursive --no-preserve=mode "$chart"/{Chart.*,values.*,charts} "$folder"
  cp --recursive --no-preserve=mode "$chart/templates" "$folder/.templates"
  mv "$folder/.templates" "$folder/templates"
fi

if [[ ${#packages[@]} -gt 0 && ! -x $folder/${installed[-1]} ]] && command -v micromamba >/dev/null; then
  say "installing ${packages[*]} once into $folder ..."
  rm -rf "$folder/.conda"
  if micromamba create --quiet --yes --prefix "$folder/.conda" --override-channels --channel conda-forge "${packages[@]}" >&2; then
    ln --force --logical "${installed[@]/#/$folder/.conda/bin/}" "$folder"
  fi
  rm -rf "$folder/.conda"
fi
if [[ ${#packages[@]} -gt 0 && ! -x $folder/${installed[-1]} && ${1:-} != helm* ]]; then
  command -v micromamba >/dev/null || { say "${packages[0]} comes from conda-forge: install micromamba"; exit 3; }
  say "micromamba could not install ${packages[0]}; KUBERNETES=$major.$minor builds Kubernetes from source"
  exit 1
fi

if [[ ${1:-} == helm4 && ! -x $folder/helm ]]; then
  say "building Helm $helm4 once into $folder ..."
  GOBIN=$folder/.go go install "${flags[@]}" -ldflags "-s -w" "helm.sh/helm/v4/cmd/helm@v$helm4" >&2
  mv "$folder/.go/helm" "$folder"
fi

base=k8s.io/component-base/version
helm=helm.sh/helm/v3
# A program ignores what is not in it. Helm's Kubernetes is what `helm template` takes the cluster for, where it asks none.
stamps="-X $base.gitVersion=$kubernetes -X $base.gitMajor=$major -X $base.gitMinor=$minor -X $helm/internal/version.version=$(version $helm)"
for package in chartutil lint/rules; do
  stamps+=" -X $helm/pkg/$package.k8sVersionMajor=$major -X $helm/pkg/$package.k8sVersionMinor=$minor"
done
# conda-forge's etcd is too old, so each version of Kubernetes gets that of the module.
for program in "${programs[@]}"; do
  if [[ -x $folder/$program ]]; then continue; fi
  begin=$SECONDS
  say "building $program once into $folder ..."
  go build -mod=readonly "${flags[@]}" -ldflags "-s -w $stamps" -o "$folder/.$program" "$(package "$program")" >&2
  mv "$folder/.$program" "$folder/$program"
  say "$program built in $((SECONDS - begin)) s"
done

if [[ ${1:-} == frr-k8s ]] && ! complete "$folder"; then
  install "$(source_of $frr_k8s)/cmd/reloader/frr-reloader.sh" "$folder"
  frr-k8s/image.sh "$folder" "$folder/image.tar" >&2
fi
echo "$folder"
