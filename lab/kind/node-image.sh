#!/bin/bash
# node-image.sh ARCHIVE FOLDER: builds a node image for kind as FOLDER/node.tar, from the archive of Debian at that address and from
# conda-forge. It needs root, mmdebstrap and micromamba, and neither a container engine nor a registry of images.
#
# The image has Debian's systemd and containerd, kubeadm and kubelet, the files of node/, and the images of the pods that kubeadm starts.
set -euo pipefail
archive=$1
work=$2
here=$(dirname "$(realpath "$0")")
root=$work/root

for program in mmdebstrap micromamba; do
  command -v $program >/dev/null || { echo "kind: $program is missing: install it, or start a Docker engine that can pull images" >&2; exit 1; }
done

# pack FOLDER CONFIGURATION FILE NAME: writes an image whose one layer is FOLDER, in the format of `docker save`.
pack() {
  local image=$work/image digest
  mkdir "$image"
  tar --create --numeric-owner --directory "$1" --file "$image/layer.tar" .
  digest=$(sha256sum "$image/layer.tar" | cut -d ' ' -f 1)

  printf '{"architecture": "%s", "os": "linux", "config": {"Env": ["%s", "container=docker"]%s}, "rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' \
    "$(dpkg --print-architecture)" PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "${2:+, $2}" "$digest" >"$image/config.json"
  printf '[{"Config": "config.json", "RepoTags": ["%s"], "Layers": ["layer.tar"]}]' "$4" >"$image/manifest.json"

  tar --create --directory "$image" --file "$3" manifest.json config.json layer.tar
  rm -r "$image"
}

# copy FOLDER FILE...: copies files of the node into FOLDER, with their libraries.
copy() {
  local folder=$1 libraries
  shift
  mapfile -t libraries < <(chroot "$root" ldd "$@" 2>/dev/null | grep -oE '/[^ ]+ \(0x' | cut -d ' ' -f 1 | sort -u)
  chroot "$root" tar --create --dereference --absolute-names "$@" "${libraries[@]}" | tar --extract --directory "$folder" 2>/dev/null
}

# The name by which kubeadm asks for the image of a component.
image_of() { grep "/$1:" <<<"$images"; }

# Without mounts, nothing that a package runs can reach this machine's /proc or /sys.
mmdebstrap --quiet --variant=apt --skip=chroot/mount bookworm "$root" "$archive" \
  --include=systemd,systemd-sysv,dbus,containerd,runc,containernetworking-plugins,catatonit \
  --include=iptables,nftables,conntrack,iproute2,netbase,procps,kmod,ethtool,curl,jq

# kubeadm in the version of the cluster tests' programs.
programs=$("$here/../kubernetes/get.sh" cluster)
version=$("$programs/kubelet" --version | cut -d ' ' -f 2)
micromamba create --quiet --yes --prefix "$work/conda" --override-channels --channel conda-forge "kubernetes-node=${version#v}"
cp "$work/conda/bin/kubeadm" "$programs"/{kubelet,kubectl} "$root/usr/bin"
images=$("$root/usr/bin/kubeadm" config images list --kubernetes-version "$version")

mkdir -p "$root/kind/images"
for component in etcd kube-apiserver kube-controller-manager kube-scheduler kube-proxy pause; do
  pod=$work/$component
  mkdir -p "$pod/usr/local/bin"
  configuration=""
  if [[ $component == pause ]]; then
    cp "$root/usr/bin/catatonit" "$pod/usr/local/bin"
    configuration='"Entrypoint": ["catatonit", "-P"]'
  else
    # conda-forge's programs need the dynamic loader, though no library.
    copy "$pod" /bin/sh
    cp "$programs/$component" "$pod/usr/local/bin"
  fi

  # The network plugin runs from this image, too.
  if [[ $component == kube-proxy ]]; then
    mapfile -t extensions < <(cd "$root" && printf '/%s\n' usr/lib/*/xtables/*.so)
    copy "$pod" /usr/sbin/{nft,conntrack,xtables-nft-multi} /usr/bin/{curl,jq,ip,sleep,mv} /etc/protocols "${extensions[@]}"
    for name in ip{,6}tables{,-save,-restore}; do
      ln -s xtables-nft-multi "$pod/usr/sbin/$name"
    done
    cp "$here/node/usr/local/bin/network-plugin" "$pod/usr/local/bin"
  fi

  pack "$pod" "$configuration" "$root/kind/images/$component.tar" "$(image_of $component)"
done

cp --recursive --no-preserve=ownership "$here/node/." "$root"
echo "$version" >"$root/kind/version"
sed -i "s|PAUSE_IMAGE|$(image_of pause)|" "$root/etc/containerd/config.toml"
sed -i "s|PROXY_IMAGE|$(image_of kube-proxy)|" "$root/kind/manifests/default-cni.yaml"
: >"$root/etc/machine-id"

systemctl=(chroot "$root" systemctl --quiet)
"${systemctl[@]}" enable containerd.service kubelet.service
# These would act on the machine's kernel, clock, disks and consoles.
"${systemctl[@]}" mask systemd-{sysctl,binfmt,modules-load,logind,pstore,random-seed,remount-fs}.service systemd-journald-audit.socket \
  proc-sys-fs-binfmt_misc.automount sys-kernel-{config,debug,tracing}.mount getty.target {fstrim,apt-daily,apt-daily-upgrade}.timer

pack "$root" '"Entrypoint": ["/usr/local/bin/entrypoint", "/sbin/init"], "StopSignal": "SIGRTMIN+3"' "$work/node.tar" ferrolb-node:built
