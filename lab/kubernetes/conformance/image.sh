#!/bin/bash
# image.sh AGNHOST ARCHIVE: packs the only image that the specs start. It has agnhost, and this machine's copies of the commands that they
# run in its pods. repositories.yaml gives the specs its name.
set -euo pipefail
version=$(cat "$(go list -m -f '{{.Dir}}' k8s.io/kubernetes)/test/images/agnhost/VERSION")
work=$(mktemp --directory)
trap 'rm -rf "$work"' EXIT

mkdir -p "$work"/root/{bin,etc,tmp,uploads}
cp "$1" "$work/root/agnhost"
for command in bash cat curl grep nc.openbsd seq sleep timeout wget; do
  path=$(type -P "$command") || { echo "image.sh: $command is missing: run 'lab/setup.sh conformance'" >&2; exit 1; }
  cp "$path" "$work/root/bin"
  ldd "$path" | grep --only-matching '/[^ ]*' | xargs cp --parents --target-directory "$work/root"
done
ln --symbolic bash "$work/root/bin/sh"
# The original has BusyBox's wget, which does not try again.
echo "tries = 1" >"$work/root/etc/wgetrc"

# The cluster has no DNS, and two specs connect to this Service by its name.
cat >"$work/root/bin/nc" <<'END'
#!/bin/bash
exec nc.openbsd "${@/#mutability-test/$MUTABILITY_TEST_SERVICE_HOST}"
END
chmod +x "$work/root/bin/nc"

cd "$work"
tar --create --file layer.tar --directory root .
cat >config.json <<END
{"architecture": "$(go env GOARCH)", "os": "linux", "config": {"Entrypoint": ["/agnhost"], "Cmd": ["pause"], "Env": ["PATH=/bin"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | head -c 64)"]}}
END
cat >manifest.json <<END
[{"Config": "config.json", "RepoTags": ["localhost/agnhost:$version"], "Layers": ["layer.tar"]}]
END
tar --create --file "$2" manifest.json config.json layer.tar
