# What one types; each target installs what it needs first.
SHELL := /bin/bash
.DEFAULT_GOAL := help
CARGO ?= cargo
# With a test among the targets, the programs have the features of the tests, and `make test` does not build them again.
BUILD_PROGRAMS = $(CARGO) build --locked --workspace --bins --test dependencies
DEBUG = "$$($(CARGO) metadata --no-deps --format-version 1 | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')/debug"
LAB = $(DEBUG)/lab
# Installs conda-forge's build of a tool (name, version, suffix of its folder) below target/tools; fails without micromamba.
FROM_CONDA = { command -v micromamba && micromamba create --quiet --yes --prefix $(CURDIR)/target/tools/$1$3 --override-channels --channel conda-forge $1=$2; } >/dev/null
export PATH := $(PATH):/usr/sbin:/sbin:$(CURDIR)/target/tools/packages/commands:$(CURDIR)/target/tools/cosign/bin:$(CURDIR)/target/tools/cargo-deny/bin
SKIPPING = echo "what needs these packages will be skipped"

.PHONY: help released setup demo cluster-demo kind check ci test test-cluster test-long conformance test-kernel test-arm64 simulation fuzz kubernetes bench chart docs image release release-test release-tools fmt soak lint lint-scripts lint-python lint-workflows tools check-macos site lint-site

help: ## List the targets
	@awk -F':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## Install missing dependencies (without root, unpack them into target/tools)
	@lab/setup.sh

demo: setup ## Run a demo in the lab: address assignment, node crash, failover time, recovery, routes in FRR and BIRD
	@[ "$$(id -u)" -ne 0 ] || lab/setup.sh routers || $(SKIPPING)
	@echo "building (the first time takes a few minutes) ..."
	@$(BUILD_PROGRAMS) --quiet
	@$(LAB) demo --api $(or $(API),dir)

cluster-demo: setup kubernetes ## Run the demo on a real Kubernetes cluster in namespaces: helm install, address, crash, routers, upgrade under load, removal
	@lab/setup.sh cluster routers
	@echo "building (the first time takes a few minutes) ..."
	@$(BUILD_PROGRAMS) --quiet
	@$(LAB) cluster demo

IMAGE = $$(ls -t $(CURDIR)/target/image/*.tar | head -n 1)
KIND_TESTS = FERROLB_KIND=$(IMAGE) $(CARGO) test --locked --workspace --test cluster --
FAULTS = 100
kind: ## Test on kind, with the image of `make image`: crashes, moves, updates, BGP, the pod network, then random faults (FAULTS=100 SEED=7; needs root and Go)
	@[ "$$(id -u)" -eq 0 ] || { echo "kind: this needs root: run it with sudo" >&2; exit 1; }
	@lab/setup.sh cluster routers kind
	@lab/kind/get.sh >/dev/null
	@$(MAKE) --no-print-directory image
	$(CARGO) build --locked --workspace --bins --test cluster
	@rm -rf target/kind/logs
	$(KIND_TESTS) failover:: planned:: node_failure:: bgp::restarts::
	FERROLB_SOAK=1 $(KIND_TESTS) pod_network::
	$(KIND_TESTS) --ignored --test-threads=1 kind:: new_cluster::
	target/debug/lab cluster chaos --kind --image $(IMAGE) --faults $(FAULTS) $(if $(SEED),--seed $(SEED))

KERNELS = 5.10 6.1 6.12
KERNEL_TESTS = $(CARGO) test --locked --workspace --test end_to_end -- --ignored
# $(call KERNEL_CASE,VERSION): emulation is slow, so only one kernel runs all tests.
KERNEL_CASE = devices::$(or $(CASE),$(if $(filter 6.1,$1),,features::))
# $(call IN_GUEST,ARCHITECTURE,FOLDER OF THE PROGRAMS)
IN_GUEST = CARGO_TARGET_$1_UNKNOWN_LINUX_GNU_RUNNER='$(CURDIR)/integration/time-limit.sh $(CURDIR)/lab/kernel/run.sh' \
  PRELOAD='$(addprefix $(CURDIR)/$2/,lab ferrolb ferrolb-controller ferrolb-speaker)'
test-kernel: ## Test on Debian's Linux 5.10, 6.1 and 6.12 under QEMU, on 6.1 also VLANs, bonds, VRFs, IP-in-IP and IPVS (KERNELS=5.10 and CASE=ipvs select)
	@lab/setup.sh kernel
	@for kernel in $(KERNELS); do lab/kernel/get.sh $$kernel >/dev/null || exit; done
	@lab/kubernetes/get.sh cluster >/dev/null
	$(CARGO) build --locked --workspace --bins --test end_to_end
	@$(KERNEL_TESTS) devices::$(CASE) --list | grep ': test$$' >/dev/null || { echo "test-kernel: no test's name begins with devices::$(CASE)" >&2; exit 1; }
	@failed=; $(foreach kernel,$(or $(KERNELS),$(error KERNELS is empty: name a version, such as 5.10)), \
	  KERNEL=$(kernel) $(call IN_GUEST,X86_64,target/debug) $(KERNEL_TESTS) $(call KERNEL_CASE,$(kernel)) --nocapture || failed+=' $(kernel)';) \
	  [ -z "$$failed" ] || { echo "test-kernel: failed on Linux$$failed" >&2; exit 1; }

ARM64 = aarch64-unknown-linux-gnu
test-arm64: ## Test the programs of `make image ARCH=arm64` on Debian's arm64 kernel under QEMU: layer 2, BGP, a drain and a crash
	@lab/setup.sh kernel kernel-arm64
	@lab/kernel/get.sh 6.1-arm64 >/dev/null
	@$(SUBMAKE) image ARCH=arm64
	release/toolchain.sh arm64 $(CARGO) build --locked --workspace --bin lab --test end_to_end
	install target/image/build/$(ARM64)/release/ferrolb{,-controller,-speaker} target/$(ARM64)/debug
	KERNEL=6.1-arm64 $(call IN_GUEST,AARCH64,target/$(ARM64)/debug) release/toolchain.sh arm64 $(KERNEL_TESTS) devices::features:: --nocapture

test: schedule ## Run the tests that do not need Kubernetes, Helm or Go: unit, simulation, fuzzers, routers and the daemons in namespaces
test-cluster: schedule ## Run the Kubernetes tests: API server, chart, cluster, migration (needs Go; the cluster needs root)
test-long: schedule ## Run the long checks: the tests of integration/variants.txt, lint, the long simulations, a minute for each fuzzer
ci: schedule ## Run `test`, the lints, and those tests of `test-cluster` that .ci/kubernetes-tests.txt names
# Without a recipe, make would print "Nothing to be done" after the summary.
ci test test-cluster test-long:
	@:

# The rows of each tier. Rows run side by side, since tests wait for networks most of their time. What only computes takes the processor
# time that is left. A row goes on after a part that has failed, and the summary reports it.
ROWS_test = row-labs row-short
ROWS_test-cluster = row-cluster row-api-server
ROWS_test-long = row-variants row-lint row-long
ROWS_ci = $(ROWS_test) $(ROWS_test-cluster) row-lint

# Tiers that are named together, as in `make test test-cluster`, share one schedule and one summary. Each combination has its own logs.
TIERS = $(sort $(filter ci test test-cluster test-long,$(MAKECMDGOALS)))
ROWS = $(sort $(foreach tier,$(TIERS),$(ROWS_$(tier))))
export TEST_LOGS := target/test/$(shell echo $(TIERS) | tr ' ' +)

STEP = integration/step.sh
SUBMAKE = $(MAKE) --no-print-directory
# Such a part may get no processor until the others have ended.
IN_IDLE_TIME = env TEST_TIME_LIMIT=4800 chrt --idle 0
# Always the whole workspace: with the features of one crate, much is built anew.
RUN = $(CARGO) test --locked --workspace --no-fail-fast

# `make test-cluster` runs these test programs, and the modules named with_kubernetes of all others. `make test` runs the rest;
# lab/kubernetes/get.sh refuses to serve it.
KUBERNETES_TESTS = apiserver chart cluster consistency web
ALL_TESTS = $(notdir $(basename $(wildcard */tests/*.rs)) $(patsubst %/,%,$(dir $(wildcard */tests/*/main.rs))))
OTHER_TESTS = $(sort $(filter-out $(KUBERNETES_TESTS),$(ALL_TESTS)))
NETWORK_TESTS = interop lab netns scenarios
UNIT_TESTS = $(filter-out end_to_end fuzz simulation $(NETWORK_TESTS),$(OTHER_TESTS))
VARIANTS = $(shell grep '^[a-z]' integration/variants.txt)
# $(call WITHOUT_KUBERNETES,PROGRAMS,MORE TARGETS)
WITHOUT_KUBERNETES = env FERROLB_WITHOUT_KUBERNETES=1 $(RUN) $(1:%=--test %) $2 -- --skip with_kubernetes:: $(VARIANTS:%=--skip %) --show-output
# $(call WITH_KUBERNETES,PROGRAMS,FILTER)
WITH_KUBERNETES = $(RUN) $(1:%=--test %) -- --show-output \
  $(if $(filter test-cluster,$(TIERS)),$2,$(shell grep '^[a-z]' .ci/kubernetes-tests.txt | grep '$2'))

.PHONY: schedule rows $(ROWS) part-packages part-kubernetes part-programs part-tests
# GOGC: Kubernetes' programs collect garbage less often.
schedule:
	@lab/setup.sh || { command -v cc >/dev/null && $(SKIPPING); }
	@$(CARGO) fmt --all --check
	@$(STEP) --begin
	@echo "each part prints a line when it ends; logs are in $(TEST_LOGS) (the first build takes some minutes) ..."
	@GOGC=300 $(MAKE) --no-print-directory --jobs --keep-going TIERS='$(TIERS)' rows; \
	  made=$$?; $(STEP) --summary && exit $$made
rows: $(ROWS)

part-packages:
	@[ "$$(id -u)" -ne 0 ] || lab/setup.sh bgp ndisc6 hosts $(if $(filter row-cluster,$(ROWS)),cluster browser) || $(SKIPPING)
part-kubernetes:
	@+$(STEP) kubernetes $(SUBMAKE) node-modules kubernetes PROGRAMS='cluster helm helm4 metallb'
part-programs:
	@$(STEP) build-programs $(BUILD_PROGRAMS) --test cluster --test end_to_end
# The two longest parts start first, since cargo locks its directory while it builds.
part-tests: part-packages part-programs $(if $(filter row-cluster,$(ROWS)),part-kubernetes)
	@$(if $(filter row-cluster,$(ROWS)),$(STEP) --await cluster)
	@$(if $(filter row-labs,$(ROWS)),$(STEP) --await end_to_end)
	@$(STEP) build-tests $(IN_IDLE_TIME) $(RUN) --no-run --tests

row-labs: part-packages part-programs
	@$(STEP) end_to_end $(call WITHOUT_KUBERNETES,end_to_end) --test-threads=3; \
	$(STEP) networks $(call WITHOUT_KUBERNETES,$(NETWORK_TESTS)); true
row-short: part-tests
	@$(STEP) unit $(call WITHOUT_KUBERNETES,$(UNIT_TESTS),--lib --bins); \
	$(STEP) documentation $(call WITHOUT_KUBERNETES,,--doc); \
	$(STEP) short-runs $(IN_IDLE_TIME) $(call WITHOUT_KUBERNETES,fuzz simulation); true
row-cluster: part-packages part-kubernetes part-programs
	@$(STEP) cluster $(call WITH_KUBERNETES,cluster) --test-threads=2; true
# Beside the cluster's tests, there is room for one more row that needs the processor in time.
row-api-server: part-tests $(filter row-labs,$(ROWS))
	@$(STEP) api-server $(call WITH_KUBERNETES,apiserver consistency); \
	$(STEP) with-kubernetes $(call WITH_KUBERNETES,$(OTHER_TESTS),with_kubernetes::); \
	$(STEP) chart $(RUN) --test chart -- --show-output $(if $(filter test-cluster,$(TIERS)),,--skip cluster::); \
	$(STEP) web $(call WITH_KUBERNETES,web) --test-threads=1; true
# The first lints start from a copy of the build, whose macros and build scripts they need too.
row-lint: part-tests
	@[ -d target/lint ] || { mkdir target/lint && cp --archive --reflink=auto target/debug target/lint; } || rm -rf target/lint
	@+$(STEP) lint $(IN_IDLE_TIME) $(SUBMAKE) lint; true
# `make simulation` has the simulated ones.
row-variants: part-tests $(filter row-labs row-api-server,$(ROWS))
	@$(STEP) variants $(RUN) --test end_to_end -- --show-output --test-threads=3 $(VARIANTS); true
row-long: part-tests
	@+for part in simulation fuzz; do $(STEP) $$part $(IN_IDLE_TIME) $(SUBMAKE) $$part; done; true

conformance: setup ## Run Kubernetes' own tests of load balancers (PROTOCOL=layer2 or bgp, FOCUS='source ranges': only some; needs root and Go)
	@[[ '$(PROTOCOL)' =~ ^(layer2|bgp|)$$ ]] || { echo "conformance: PROTOCOL must be layer2 or bgp" >&2; exit 1; }
	@[ "$$(id -u)" -eq 0 ] || { echo "conformance: this needs root: run it with sudo" >&2; exit 1; }
	@lab/setup.sh cluster routers conformance
	@$(SUBMAKE) kubernetes PROGRAMS='cluster helm conformance'
	@$(BUILD_PROGRAMS) --test cluster
	@$(LAB) cluster check
	TEST_TIME_LIMIT=7200 $(RUN) --test cluster -- --ignored conformance::$(PROTOCOL)

# The chart and the image of each release. The cluster's tests upgrade from them, and are skipped without them.
BUILT_RELEASES = $(or $(FERROLB_CACHE),$(or $(XDG_CACHE_HOME),$(HOME)/.cache)/ferrolb)/released
# A folder counts if it has a release's chart, and not by its name alone.
RELEASED = $(abspath $(addsuffix /../..,$(firstword $(wildcard $(addsuffix /*/ferrolb-*.tgz,../released ../*/released $(BUILT_RELEASES))))))
ifneq ($(RELEASED),)
export FERROLB_RELEASED ?= $(RELEASED)
endif
released: setup ## Build the earlier releases from their commits, once per user, for the tests that upgrade from them (VERSIONS=0.3.0: only some)
	@lab/released.sh $(BUILT_RELEASES) $(VERSIONS)

# Crates with a file that differs from where this branch left its upstream, or from the last commit where it has none.
CHANGED = $(sort $(foreach file,$(shell git diff --name-only "$$(git merge-base HEAD '@{upstream}' 2>/dev/null || echo HEAD)"; \
  git ls-files --others --exclude-standard),$(firstword $(subst /, ,$(file)))))
CRATES = $(filter $(CHANGED),$(patsubst %/src/lib.rs,%,$(wildcard */src/lib.rs)))

# With the package `integration`, which has no library, the crates have the features of the workspace: nothing else is built anew.
check: ## Run quick checks (under two minutes): fmt, clippy, the unit tests of the crates that were changed
	$(CARGO) fmt --all --check
	$(CARGO) clippy $(LINTS) --quiet --locked --workspace --all-targets -- -D warnings
	$(if $(CRATES),$(CARGO) test --quiet --locked --lib $(CRATES:%=-p ferrolb-%) -p ferrolb-integration,@echo "no crate was changed: no unit tests")

simulation: ## Simulate random faults in virtual time: 1,000 runs each of election, rings and BGP sessions (SEEDS), 200 of routes to pods (POD_SEEDS), 2,000 twins (TWIN_SEEDS)
	TEST_TIME_LIMIT=14400 SEEDS=$${SEEDS:-1000} TWIN_SEEDS=$${TWIN_SEEDS:-2000} $(RUN) --test simulation --test rings --test session -- --show-output

FUZZ = TEST_TIME_LIMIT=$$((4800 + 20 * $${FUZZ_SECONDS:-60})) FUZZ_SECONDS=$${FUZZ_SECONDS:-60} $(RUN) --quiet
fuzz: ## Fuzz the network protocols for a minute each (FUZZ_SECONDS): gossip, ARP and NDP, BGP, BFD
	$(FUZZ) --lib -- fuzz --nocapture
	$(FUZZ) --test fuzz -- --nocapture

PROGRAMS = cluster helm helm4 metallb flannel kube-router
kubernetes: ## Get the Kubernetes binaries, etcd, helm, MetalLB, Flannel and kube-router for the tests (once per user; faster with micromamba)
	@for what in $(PROGRAMS); do lab/kubernetes/get.sh $$what >/dev/null || exit; done

# The benchmarks run the image's binaries, which the lab finds beside itself. BINARIES=FOLDER names those of an image that is already built.
IMAGE_BINARIES = target/image/build/$(shell uname -m)-unknown-linux-gnu/release
bench: setup $(if $(BINARIES),,image) ## Measure ferrolb, MetalLB, keepalived, BIRD and FRR, and write docs/benchmarks.md (PARTS=crashes,bgp: only some; needs root and Go)
	@[ "$$(id -u)" -eq 0 ] || { echo "bench: this needs root: run it with sudo" >&2; exit 1; }
	@lab/setup.sh keepalived bgp cluster
	@$(MAKE) --no-print-directory kubernetes PROGRAMS='cluster helm metallb flannel traefik'
	$(CARGO) build --profile measure --locked -p ferrolb-lab -p ferrolb-bgp -p ferrolb-bfd -p ferrolb-l2 -p ferrolb-gossip \
	  --bin lab --example deliver --example detect --example flood --example fleet --example bounds
	install $(or $(BINARIES),$(IMAGE_BINARIES))/ferrolb{,-controller,-speaker} target/measure
	target/measure/lab bench-page $(if $(PARTS),--parts $(PARTS))

soak: export TEST_TIME_LIMIT ?= 86400
soak: setup kubernetes node-modules ## Run the soak tests: 100,000 seeds of the simulation, 200 crashes and 1,000 faults in the lab, 100 on a cluster, 190 faults of the control plane
	@lab/setup.sh cluster routers keepalived browser
	SEEDS=$${SEEDS:-100000} $(CARGO) test --release --locked -p ferrolb-integration --test simulation -- --nocapture
	MINUTES=$${MINUTES:-60} NODES=$${NODES:-64} RUNS=$${RUNS:-3} $(CARGO) test --release --locked -p ferrolb-gossip --test simulation -- wrongly --nocapture
	ITERATIONS=$${ITERATIONS:-100000000} $(CARGO) test --release --locked -p ferrolb-gossip --lib -- fuzz --nocapture
	CASES=$${CASES:-100000} $(CARGO) test --release --locked -p ferrolb-bgp --lib -- rib::tests::properties rib::tests::learning --nocapture
	CASES=$${CASES:-10000} NODES=$${NODES:-50} $(CARGO) test --release --locked -p ferrolb-speaker --test decisions pod_routes
	SEEDS=$${SEEDS:-100000} $(CARGO) test --release --locked -p ferrolb-bgp --test session -- --nocapture
	FUZZ_ITERATIONS=$${ITERATIONS:-100000000} $(CARGO) test --release --locked -p ferrolb-l2 --test fuzz -- --nocapture
	FUZZ_ITERATIONS=$${ITERATIONS:-100000000} $(CARGO) test --release --locked -p ferrolb-bgp --test fuzz -- --nocapture
	FUZZ_ITERATIONS=$${ITERATIONS:-100000000} $(CARGO) test --release --locked -p ferrolb-bfd --test fuzz -- --nocapture
	SEEDS=$${SEEDS:-100000} $(CARGO) test --release --locked -p ferrolb-bfd --lib -- session::simulation --nocapture
	$(CARGO) build --release --locked --workspace
	$(CARGO) test --release --locked --workspace --test end_to_end -- --ignored --test-threads=3 routes::outages::
	$(CARGO) test --release --locked --workspace --test end_to_end -- --ignored --test-threads=1 control_plane::
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- bench --parts crashes --crashes 200
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- chaos --faults 1000 --family dual
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- cluster chaos --faults 100
	FERROLB_SOAK=1 $(CARGO) test --release --locked --workspace --test cluster -- pod_network:: upgrade:: migration::with_bgp
	$(CARGO) test --release --locked --workspace --test cluster -- --include-ignored --test-threads=1 checks:: connections:: dead_endpoints:: cni:: networks:: controllers:: \
	  migration:: flannel::
	FERROLB_SOAK=1 $(CARGO) test --release --locked --workspace --test web -- --test-threads=1 --nocapture
	SEEDS=$${SEEDS:-2000} $(CARGO) test --release --locked --workspace --test rings
	FERROLB_EVERY_STEP=1 $(CARGO) test --release --locked --workspace --test cluster -- --include-ignored --test-threads=1 calico::
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- churn

chart: kubernetes ## Check and package the chart: target/chart/ferrolb-VERSION.tgz
	@helm=$$(lab/kubernetes/get.sh helm)/helm; $$helm lint --strict charts/ferrolb && \
	  $$helm package charts/ferrolb --destination target/chart

ARCH = $(shell uname -m)
IMAGE_NAME =
TOOLCHAIN = release/toolchain.sh '$(ARCH)'
# The builder itself is compiled for this machine, and then runs with the toolchain of ARCH.
image: ## Build static binaries and the container image, without a container engine: target/image (ARCH=arm64; TWICE=1: also check that it is reproducible)
	@$(TOOLCHAIN) echo "building (the first time takes about a quarter of an hour) ..."
	$(CARGO) build --locked --quiet -p ferrolb-integration --bin image
	@$(TOOLCHAIN) $(DEBUG)/image $(if $(TWICE),--twice) $(IMAGE_NAME:%=--name %)

release: setup release-tools ## Build and sign all artefacts for this architecture: target/release-artefacts (REGISTRY=HOST/OWNER: also push the image and chart; SIGNING_KEY=FILE)
	release/build.sh
	release/publish.sh

release-test: release-tools ## Install each artefact of `make release` in a clean root (needs root; CARGO_INSTALL=1: also `cargo install --git`, some minutes)
	release/test.sh

# Debian has no cosign, which signs images in registries.
release-tools:
	@[ "$$(id -u)" -ne 0 ] || lab/setup.sh release
	@command -v cosign >/dev/null || ! command -v micromamba >/dev/null || $(call FROM_CONDA,cosign,2.6)

docs: ## Regenerate docs/values.md, docs/reference.md, docs/faults.md, docs/failures.svg and the entries of the chart's schema
	BLESS=1 $(CARGO) test --locked --quiet -p ferrolb-integration --test chart -- schema
	BLESS=1 $(CARGO) test --locked --quiet -p ferrolb-integration --test chart -- reference picture

MDBOOK_VERSION = 0.5.2
LYCHEE_VERSION = 0.23.0
# $(call RUST_TOOL,TOOL,VERSION): installs it into target/tools/TOOL-VERSION, from conda-forge or else from source.
RUST_TOOL = [ -x target/tools/$1-$2/bin/$1 ] || $(call FROM_CONDA,$1,$2,-$2) || { echo "installing $1 (some minutes) ..."; \
  $(CARGO) install --quiet --locked --debug --root target/tools/$1-$2 $1@$2; }
site: ## Build the manual as a web site with navigation and search: target/site
	@$(call RUST_TOOL,mdbook,$(MDBOOK_VERSION))
	@PATH="$(CURDIR)/target/tools/mdbook-$(MDBOOK_VERSION)/bin:$$PATH" site/build.sh

# Links to other sites are not followed.
lint-site: site
	@$(call RUST_TOOL,lychee,$(LYCHEE_VERSION))
	target/tools/lychee-$(LYCHEE_VERSION)/bin/lychee --offline --include-fragments --no-progress --root-dir $(CURDIR)/target/site 'target/site/**/*.html'

fmt: ## Format the code
	$(CARGO) fmt --all

# Cargo locks its directory while it checks, and the tests beside the lints would wait for minutes.
LINTS = --target-dir target/lint
# Features that only tests turn on: with them, the documentation reuses the crates that clippy has checked.
TEST_FEATURES = --features nix/ptrace,tokio/io-std,tokio/test-util

lint: tools lint-scripts lint-python lint-javascript lint-workflows lint-site ## Run all linters: fmt, clippy (also on each leaf crate without its driver), documentation, dependencies, scripts, workflows, links
	$(CARGO) fmt --all --check
	$(CARGO) clippy $(LINTS) --locked --workspace --all-targets -- -D warnings
	$(CARGO) clippy $(LINTS) --locked --no-default-features -p ferrolb-gossip -p ferrolb-l2 -p ferrolb-bgp -p ferrolb-bfd -p ferrolb-fib -p ferrolb-netfilter --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc $(LINTS) --locked --workspace --no-deps --quiet $(TEST_FEATURES)
	$(CARGO) deny --log-level error check bans licenses sources

MACOS = aarch64-apple-darwin
# conda-forge's toolchain, for machines where rustup cannot add a target.
MACOS_RUST_VERSION = 1.96.0
MACOS_RUST = $(CURDIR)/target/tools/rust-macos-$(MACOS_RUST_VERSION)/bin
# Overrides ring's build script by its `links` name: it would compile C with Apple's SDK, and a check links nothing.
# The assembly code of psm needs only clang.
RING_VERSION = $(shell sed --quiet '/^name = "ring"$$/ { n; s/[^0-9.]//g; p }' Cargo.lock)
WITHOUT_C = --config 'target.$(MACOS).ring_core_$(subst .,_,$(RING_VERSION))_.rustc-link-lib=[]'
check-macos: ## Check that the command line compiles for macOS; nothing is linked or run
	@lab/setup.sh clang
	@[ -x $(MACOS_RUST)/cargo ] || rustup target add $(MACOS) 2>/dev/null || \
	  $(call FROM_CONDA,rust,$(MACOS_RUST_VERSION) rust-std-$(MACOS)=$(MACOS_RUST_VERSION),-macos-$(MACOS_RUST_VERSION)) || \
	  { echo "check-macos: neither rustup nor micromamba can install Rust's standard library for $(MACOS)" >&2; exit 1; }
	PATH="$(MACOS_RUST):$$PATH" TARGET_CC=clang $(CARGO) check --target-dir target/macos --locked -p ferrolb-cli --target $(MACOS) $(WITHOUT_C)

# Every file whose first line names a shell.
SCRIPTS = $(shell git ls-files --cached --others --exclude-standard | xargs grep --no-messages --line-number -I --max-count=1 '^.!/.*[/ ]\(ba\)\?sh\b' | \
  sed --quiet 's/:1:.*//p')
lint-scripts: tools
	@if command -v shellcheck >/dev/null; then shellcheck $(SCRIPTS); else echo "skipped: not installed (lab/setup.sh lint) [shellcheck]"; fi

.PHONY: node-modules lint-javascript screenshot
node-modules:
	@cd cli && { ! command -v npm >/dev/null || [ node_modules -nt package-lock.json ] || npm ci --silent; }
lint-javascript: node-modules
	@if command -v npm >/dev/null; then cd cli && npm run --silent lint; else echo "skipped: they need Node.js 20.19 or later [tsc, eslint]"; fi

screenshot: ## Crash a node in a lab, and save the live page as docs/web.png
	@lab/setup.sh routers browser
	$(CARGO) build --quiet --locked --workspace
	lab/screenshot.sh docs/web.png

RUFF_VERSION = 0.16
MYPY_VERSION = 2.3
RUFF = $(CURDIR)/target/tools/ruff-$(RUFF_VERSION)/bin/ruff
MYPY = $(CURDIR)/target/tools/mypy-$(MYPY_VERSION)/bin/mypy
# $(call FROM_PYPI,TOOL,VERSION): for machines without micromamba.
FROM_PYPI = { python3 -m venv target/tools/$1-$2 && target/tools/$1-$2/bin/pip install --quiet '$1==$2.*'; }
lint-python:
	@[ -x $(RUFF) ] || $(call FROM_CONDA,ruff,$(RUFF_VERSION),-$(RUFF_VERSION)) || $(call FROM_PYPI,ruff,$(RUFF_VERSION)) || true
	@[ -x $(MYPY) ] || $(call FROM_CONDA,mypy,$(MYPY_VERSION),-$(MYPY_VERSION)) || $(call FROM_PYPI,mypy,$(MYPY_VERSION)) || true
	@if [ -x $(RUFF) ] && [ -x $(MYPY) ]; then cd lab/calico && $(RUFF) format --no-cache --check && $(RUFF) check --no-cache && \
	  $(MYPY) --cache-dir $(CURDIR)/target/mypy standin; else echo "skipped: installing them needs micromamba or pip [ruff, mypy]"; fi

# actionlint also gives the commands in workflows to shellcheck.
ACTIONLINT_VERSION = 1.7.12
ACTIONLINT = $(CURDIR)/target/tools/actionlint-$(ACTIONLINT_VERSION)/bin/actionlint
lint-workflows: tools
	@[ -x $(ACTIONLINT) ] || $(call FROM_CONDA,actionlint,$(ACTIONLINT_VERSION),-$(ACTIONLINT_VERSION)) || ! command -v go >/dev/null || \
	  GOBIN=$(dir $(ACTIONLINT)) go install github.com/rhysd/actionlint/cmd/actionlint@v$(ACTIONLINT_VERSION)
	@if [ -x $(ACTIONLINT) ]; then $(ACTIONLINT) .github/workflows/*.yaml; else echo "skipped: installing it needs micromamba or Go [actionlint]"; fi

tools:
	@[ "$$(id -u)" -ne 0 ] || lab/setup.sh lint
	@$(CARGO) deny --version >/dev/null 2>&1 || $(call FROM_CONDA,cargo-deny,0.19) || { echo "installing cargo-deny (about two minutes) ..."; \
	  $(CARGO) install --quiet --locked --debug --target-dir target/tools cargo-deny@0.20.2; }
