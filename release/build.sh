#!/usr/bin/env bash
# Builds what a release holds for this machine's architecture into target/release-artefacts: the image, its bill of materials, the
# programs as an archive, and the Debian package. `publish.sh` adds what there is once for all architectures.
#   REGISTRY=HOST/OWNER   where the image will be pushed to; its name begins with it
#   MAINTAINER=TEXT       maintainer of the Debian package, as `NAME <ADDRESS>`
set -euo pipefail
cd "$(dirname "$0")/.."

version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
architecture=$(dpkg --print-architecture)
registry=${REGISTRY:-}
image=${registry:+${registry,,}/}ferrolb:$version
name=ferrolb-$version-linux-$architecture
artefacts=target/release-artefacts

rm -rf "$artefacts"
mkdir -p "$artefacts"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# `ferrolb control-plane` prints this image. Without a registry, the programs are those of `make image`, and are not built again.
[ -z "$registry" ] || export FERROLB_IMAGE=$image
make --silent --no-print-directory image ARCH="$(uname -m)" IMAGE_NAME="$image" | tee "$work/built"
programs=target/image/build/$(uname -m)-unknown-linux-gnu/release
cp "$(grep '\.tar$' "$work/built")" "$artefacts/ferrolb-image-$version-linux-$architecture.tar"
cp target/image/sbom.cdx.json "$artefacts/$name.cdx.json"

# The same source gives the same files. Set before the build, this would make cargo compile anew after each commit.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export SOURCE_DATE_EPOCH

# The programs with completions for shells.
folder=$work/$name
install -D -t "$folder" "$programs"/{ferrolb,ferrolb-controller,ferrolb-speaker}
install -D -m 644 -t "$folder" LICENSE
install -d "$folder/completions"
"$programs/ferrolb" completions bash >"$folder/completions/ferrolb.bash"
"$programs/ferrolb" completions fish >"$folder/completions/ferrolb.fish"
"$programs/ferrolb" completions zsh >"$folder/completions/_ferrolb"
tar --create --directory "$work" --sort=name --owner=0 --group=0 --numeric-owner --mode=u+w,go=rX --mtime="@$SOURCE_DATE_EPOCH" "$name" |
  gzip --no-name --best >"$artefacts/$name.tar.gz"

# The Debian package: programs, units of systemd, and their flags.
root=$work/package
install -D -t "$root/usr/bin" "$folder/ferrolb"
ln -s ferrolb "$root/usr/bin/kubectl-ferrolb"
ln -s ferrolb "$root/usr/bin/kubectl_complete-ferrolb"
install -D -t "$root/usr/sbin" "$folder"/ferrolb-{controller,speaker}
install -D -m 644 -t "$root/usr/lib/systemd/system" release/debian/*.service
install -D -m 644 release/debian/flags "$root/etc/default/ferrolb"
install -d "$root/etc/ferrolb/manifests"
install -D -m 644 "$folder/completions/ferrolb.bash" "$root/usr/share/bash-completion/completions/ferrolb"
install -D -m 644 "$folder/completions/ferrolb.fish" "$root/usr/share/fish/vendor_completions.d/ferrolb.fish"
install -D -m 644 "$folder/completions/_ferrolb" "$root/usr/share/zsh/vendor-completions/_ferrolb"
install -D -m 644 "$artefacts/$name.cdx.json" "$root/usr/share/doc/ferrolb/sbom.cdx.json"
install -D -m 644 LICENSE "$root/usr/share/doc/ferrolb/copyright"
install -D -m 644 -t "$root/usr/share/doc/ferrolb/examples" release/debian/{addresses.conf,host.yaml}
install -D -t "$root/DEBIAN" release/debian/{postinst,prerm,postrm}
echo /etc/default/ferrolb >"$root/DEBIAN/conffiles"
# In Debian's order of versions only a tilde stands before the end: 1.0.0~rc.1 is older than 1.0.0.
package=${version/-/\~}
maintainer=${MAINTAINER:-ferrolb <>}
[ -n "${MAINTAINER:-}" ] || echo "release: the Debian package names no maintainer's address; set MAINTAINER='NAME <ADDRESS>'" >&2
gzip --no-name --best <CHANGELOG.md >"$root/usr/share/doc/ferrolb/NEWS.gz"
gzip --no-name --best >"$root/usr/share/doc/ferrolb/changelog.gz" <<CHANGELOG
ferrolb ($package) unstable; urgency=medium

  * Release $version. NEWS.gz lists the changes.

 -- $maintainer  $(date --utc --rfc-email --date "@$SOURCE_DATE_EPOCH")
CHANGELOG
control=$(sed -e "s/@VERSION@/$package/" -e "s/@ARCHITECTURE@/$architecture/" \
  -e "s/@SIZE@/$(du -sk --apparent-size "$root/usr" | cut -f1)/" release/debian/control)
echo "${control/@MAINTAINER@/"$maintainer"}" >"$root/DEBIAN/control"
(cd "$root" && find usr -type f -print0 | LC_ALL=C sort --zero-terminated | xargs --null md5sum) >"$root/DEBIAN/md5sums"
chmod 644 "$root"/DEBIAN/{control,conffiles,md5sums} "$root"/usr/share/doc/ferrolb/*.gz
# No tilde in the name of the file: GitHub would rename it, and SHA256SUMS would miss it.
dpkg-deb --root-owner-group -Zxz --build "$root" "$artefacts/ferrolb_${version}_$architecture.deb"
