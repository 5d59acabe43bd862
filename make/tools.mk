# Installs the tools that other targets need.
.PHONY: tools release-tools node-modules

export PATH := $(PATH):/usr/sbin:/sbin:$(CURDIR)/target/tools/packages/commands:$(CURDIR)/target/tools/cosign/bin:$(CURDIR)/target/tools/cargo-deny/bin
SKIPPING = echo "what needs these packages will be skipped"

# Installs conda-forge's build of a tool (name, version, suffix of its folder) below target/tools; fails without micromamba.
FROM_CONDA = { command -v micromamba && micromamba create --quiet --yes --prefix $(CURDIR)/target/tools/$1$3 --override-channels --channel conda-forge $1=$2; } >/dev/null
# $(call RUST_TOOL,TOOL,VERSION): installs it into target/tools/TOOL-VERSION, from conda-forge or else from source.
RUST_TOOL = [ -x target/tools/$1-$2/bin/$1 ] || $(call FROM_CONDA,$1,$2,-$2) || { echo "installing $1 (some minutes) ..."; \
  $(CARGO) install --quiet --locked --debug --root target/tools/$1-$2 $1@$2; }
# $(call FROM_PYPI,TOOL,VERSION): for machines without micromamba.
FROM_PYPI = { python3 -m venv target/tools/$1-$2 && target/tools/$1-$2/bin/pip install --quiet '$1==$2.*'; }

tools:
	@[ "$$(id -u)" -ne 0 ] || lab/setup.sh lint
	@$(CARGO) deny --version >/dev/null 2>&1 || $(call FROM_CONDA,cargo-deny,0.19) || { echo "installing cargo-deny (about two minutes) ..."; \
	  $(CARGO) install --quiet --locked --debug --target-dir target/tools cargo-deny@0.20.2; }

# Debian has no cosign, which signs images in registries.
release-tools:
	@[ "$$(id -u)" -ne 0 ] || lab/setup.sh release
	@command -v cosign >/dev/null || ! command -v micromamba >/dev/null || $(call FROM_CONDA,cosign,2.6)

node-modules:
	@cd cli && { ! command -v npm >/dev/null || [ node_modules -nt package-lock.json ] || npm ci --silent; }
