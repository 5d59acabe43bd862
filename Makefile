# What one types; each target installs what it needs first.
SHELL := /bin/bash
.DEFAULT_GOAL := help
CARGO ?= cargo
# `cargo lab` with the features of the workspace: nothing is built a second time.
LAB = $(CARGO) run --quiet --locked --bin lab --
# Installs conda-forge's build of a tool (name, version) below target/tools; fails without micromamba.
FROM_CONDA = { command -v micromamba && micromamba create --quiet --yes --prefix $(CURDIR)/target/tools/$1 --override-channels --channel conda-forge $1=$2; } >/dev/null
export PATH := $(PATH):$(CURDIR)/target/tools/cosign/bin:$(CURDIR)/target/tools/cargo-deny/bin

.PHONY: help setup demo cluster-demo kind check test test-kernel test-packages test-kubernetes test-programs test-metallb test-build test-cluster test-others test-computing test-fuzz simulation fuzz fuzz-of-any-kind fuzz-others kubernetes bench chart docs image release release-test release-tools fmt soak lint tools

help: ## Show this
	@awk -F':.*## ' '/^[a-z-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## Install what the machine lacks (Debian packages where root, else says which)
	@lab/setup.sh

demo: setup ## A tour of the lab: assignment, owner, crash, the gap a client sees, return; routes at FRR and BIRD
	@[ "$$(id -u)" -ne 0 ] || lab/setup.sh routers
	@echo "building (the first time takes a few minutes) ..."
	@$(CARGO) build --quiet --locked --workspace
	@$(LAB) demo --api $(or $(API),dir)

cluster-demo: setup kubernetes ## The same on a real Kubernetes cluster in namespaces: helm install, address, crash, routers, upgrade under load, removal
	@lab/setup.sh cluster routers
	@echo "building (the first time takes a few minutes) ..."
	@$(CARGO) build --quiet --locked --workspace
	@$(LAB) cluster demo

kind: image ## The cluster tests' crashes, moves and updates on kind, with the image of `make image` (needs docker, kind, kubectl, helm)
	$(CARGO) build --locked --workspace
	lab/kind/run.sh "$$(ls -t target/image/*.tar | head -n 1)" \
	  $(CARGO) test --locked -p ferrolb-integration --test cluster -- failover:: planned:: node_failure::

KERNEL_TESTS = $(CARGO) test --locked -p ferrolb-integration --test end_to_end -- --ignored devices::$(CASE)
test-kernel: ## VLANs, bonds, VRFs, IP-in-IP and kube-proxy's IPVS mode, on Debian's kernel under QEMU (CASE=ipvs: only some)
	@lab/setup.sh kernel
	@lab/kernel/get.sh >/dev/null
	@lab/kubernetes/get.sh cluster >/dev/null
	$(CARGO) build --locked --workspace --bins --test end_to_end
	@$(KERNEL_TESTS) --list | grep ': test$$' >/dev/null || { echo "test-kernel: no test's name begins with devices::$(CASE)" >&2; exit 1; }
	CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_RUNNER=$(CURDIR)/lab/kernel/run.sh $(KERNEL_TESTS) --nocapture

test: setup ## Every test that can run here, and how long each part took: fmt, unit, simulation, namespaces, API server, cluster, fuzzers, lints
	@$(CARGO) fmt --all --check
	@integration/step.sh --begin
	@echo "each part prints a line when it ends; logs are in target/test (the first build takes about ten minutes) ..."
	@GOGC=300 $(MAKE) --no-print-directory --jobs --keep-going test-fuzz test-others test-metallb test-computing; \
	  made=$$?; integration/step.sh --summary && exit $$made

# Tests wait for networks and clusters most of their time, so three rows run side by side: the cluster's tests, which
# start as soon as the programs are built, then the fuzzers; all other tests; and what only computes, in the processor time that is left.
# GOGC: Kubernetes' programs collect garbage less often. Always the whole workspace: with the features of one crate, much is built anew.
STEP = integration/step.sh
LOW_PRIORITY = nice -n 10
IN_IDLE_TIME = chrt --idle 0
RUN = $(CARGO) test --locked --workspace --no-fail-fast
TESTS = $(notdir $(basename $(wildcard */tests/*.rs)) $(patsubst %/,%,$(dir $(wildcard */tests/*/main.rs))))
LONG = chart consistency end_to_end interop lab netns scenarios apiserver
COMPUTING = fuzz simulation

# The chart and the image of each release. The cluster's tests upgrade from them, and `make bench` runs them beside this build; without
# them both are skipped.
RELEASED = $(abspath $(firstword $(wildcard ../released ../*/released)))
ifneq ($(RELEASED),)
export FERROLB_RELEASED ?= $(RELEASED)
endif

test-packages:
	@[ "$$(id -u)" -ne 0 ] || $(STEP) packages lab/setup.sh cluster bgp ndisc6 lint
test-kubernetes:
	@$(STEP) kubernetes $(MAKE) --no-print-directory kubernetes PROGRAMS='cluster helm helm4'
test-programs:
	@$(STEP) build-programs $(CARGO) build --locked --workspace --bins --test cluster
test-metallb: test-build
	@$(STEP) metallb $(LOW_PRIORITY) $(MAKE) --no-print-directory kubernetes PROGRAMS=metallb
# The first lints start from a copy of the build, whose macros and build scripts they need too; without one they build those again.
test-build: test-packages test-kubernetes test-programs
	@$(STEP) --await cluster
	@[ -d target/lint ] || { mkdir target/lint && cp --archive --reflink=auto target/debug target/lint; } || rm -rf target/lint
	@$(STEP) build-tests $(LOW_PRIORITY) $(RUN) --no-run --tests
test-cluster: test-packages test-kubernetes test-programs
	@$(STEP) cluster $(RUN) --test cluster -- --show-output; true
test-others: test-build
	@$(STEP) unit $(RUN) --lib --bins $(addprefix --test ,$(sort $(filter-out cluster $(LONG) $(COMPUTING),$(TESTS)))) -- --show-output; \
	for test in $(LONG); do $(STEP) $$test $(RUN) --test $$test -- --show-output; done; \
	$(STEP) documentation $(RUN) --doc; true
test-computing: test-build
	@for step in lint simulation; do $(STEP) $$step $(IN_IDLE_TIME) $(MAKE) --no-print-directory $$step & done; wait
test-fuzz: test-cluster test-build
	@for step in fuzz-others fuzz-of-any-kind; do $(STEP) $$step $(IN_IDLE_TIME) $(MAKE) --no-print-directory $$step & done; wait

# Crates with a file that differs from where this branch left its upstream, or from the last commit where it has none.
CHANGED = $(sort $(foreach file,$(shell git diff --name-only "$$(git merge-base HEAD '@{upstream}' 2>/dev/null || echo HEAD)"; \
  git ls-files --others --exclude-standard),$(firstword $(subst /, ,$(file)))))
CRATES = $(filter $(CHANGED),$(patsubst %/src/lib.rs,%,$(wildcard */src/lib.rs)))

# With the package `integration`, which has no library, the crates have the features of the workspace: nothing else is built anew.
check: ## While one works, in less than two minutes: fmt, clippy, the unit tests of the crates that were changed
	$(CARGO) fmt --all --check
	$(CARGO) clippy $(LINTS) --quiet --locked --workspace --all-targets -- -D warnings
	$(if $(CRATES),$(CARGO) test --quiet --locked --lib $(CRATES:%=-p ferrolb-%) -p ferrolb-integration,@echo "no crate was changed: no unit tests")

simulation: ## Gossip and election under random faults in virtual time: 1,000 runs (SEEDS)
	SEEDS=$${SEEDS:-1000} $(RUN) --quiet --test simulation -- --show-output

fuzz: fuzz-of-any-kind fuzz-others ## What comes from the network, mutated at random for a minute each (FUZZ_SECONDS): gossip, ARP and NDP, BGP, BFD

# Of the whole workspace, as the tests before: with the features of one crate alone, much would be built anew.
FUZZ = FUZZ_SECONDS=$${FUZZ_SECONDS:-60} $(CARGO) test --locked --quiet --workspace
fuzz-of-any-kind:
	$(FUZZ) --test fuzz -- of_any_kind --nocapture
fuzz-others:
	$(FUZZ) --lib -- fuzz --nocapture
	$(FUZZ) --test fuzz -- --skip of_any_kind --nocapture

PROGRAMS = cluster helm helm4 metallb
kubernetes: ## Get Kubernetes' programs, etcd, helm and MetalLB for the tests (once per user; faster with micromamba)
	@(for what in $(PROGRAMS); do lab/kubernetes/get.sh $$what || exit; done) >/dev/null || { code=$$?; \
	  [ $$code = 3 ] || exit $$code; echo "kubernetes: the tests that need an API server, a cluster or Helm will be skipped" >&2; }

bench: setup kubernetes ## Figures: gaps and moves in the lab (keepalived beside it), ARP and NDP, gossip, BGP's routes, BFD beside FRR, the allocator, an API server, a cluster
	@lab/setup.sh keepalived bgp
	$(CARGO) build --release --locked --workspace
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- bench --crashes 50
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- bench --parts crashes --crashes 50 --profile fast
	$(CARGO) run --release --locked --quiet -p ferrolb-controller --example allocator
	$(CARGO) run --release --locked --quiet -p ferrolb-l2 --example flood
	$(CARGO) run --release --locked --quiet -p ferrolb-bgp --example codec
	$(CARGO) run --release --locked --quiet -p ferrolb-gossip --example cost
	$(CARGO) run --release --locked --quiet -p ferrolb-gossip --example junk
	$(CARGO) run --release --locked --quiet -p ferrolb-bfd --example detect
	$(CARGO) run --release --locked --quiet -p ferrolb-bgp --example rib
	ulimit -n hard && $(CARGO) run --release --locked --quiet -p ferrolb-bgp --example mesh
	$(CARGO) run --release --locked --quiet -p ferrolb-bgp --example deliver
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- apibench
	@lab/setup.sh cluster
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- cluster bench

soak: setup kubernetes ## The long runs: 100,000 seeds of the simulation, 200 crashes and 1,000 faults in the lab, 100 on a cluster, 180 crashes of the control plane
	@lab/setup.sh cluster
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
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- bench --parts crashes --crashes 200
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- chaos --faults 1000 --family dual
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- cluster chaos --faults 100
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- churn

chart: kubernetes ## Check the chart and pack it: target/chart/ferrolb-VERSION.tgz
	@helm=$$(lab/kubernetes/get.sh helm)/helm; $$helm lint --strict charts/ferrolb && \
	  $$helm package charts/ferrolb --destination target/chart

image: ## Build static programs and write the container image, without a container engine: target/image (TWICE=1: and see that it is reproducible)
	@echo "building (the first time takes about a quarter of an hour) ..."
	$(CARGO) run --locked --quiet -p ferrolb-integration --bin image -- $(if $(TWICE),--twice)

release: setup release-tools ## All artefacts for this architecture, signed: target/release-artefacts (REGISTRY=HOST/OWNER: and push image and chart; SIGNING_KEY=FILE)
	release/build.sh
	release/publish.sh

release-test: release-tools ## Install each artefact of `make release` in a clean root (needs root; CARGO_INSTALL=1: also `cargo install --git`, some minutes)
	release/test.sh

# Debian has no cosign, which signs images in registries.
release-tools:
	@[ "$$(id -u)" -ne 0 ] || lab/setup.sh release
	@command -v cosign >/dev/null || ! command -v micromamba >/dev/null || $(call FROM_CONDA,cosign,2.6)

docs: ## Write what is made of other things: docs/values.md, docs/reference.md, docs/crash.svg and the entries of the chart's schema
	BLESS=1 $(CARGO) test --locked --quiet -p ferrolb-integration --test chart -- schema
	BLESS=1 $(CARGO) test --locked --quiet -p ferrolb-integration --test chart -- reference picture

fmt: ## Format the code
	$(CARGO) fmt --all

# Cargo locks its directory while it checks, and the tests beside the lints would wait for minutes.
LINTS = --target-dir target/lint
# Features that only tests turn on: with them, the documentation reuses the crates that clippy has checked.
TEST_FEATURES = --features nix/ptrace,tokio/io-std,tokio/test-util

lint: tools ## fmt, clippy (also of each leaf without its driver), documentation, dependencies, scripts (where shellcheck is)
	$(CARGO) fmt --all --check
	$(CARGO) clippy $(LINTS) --locked --workspace --all-targets -- -D warnings
	$(CARGO) clippy $(LINTS) --locked --no-default-features -p ferrolb-gossip -p ferrolb-l2 -p ferrolb-bgp -p ferrolb-bfd -p ferrolb-fib --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc $(LINTS) --locked --workspace --no-deps --quiet $(TEST_FEATURES)
	$(CARGO) deny --log-level error check bans licenses sources
	! command -v shellcheck >/dev/null || shellcheck .ci/run integration/*.sh lab/*.sh lab/kubernetes/*.sh lab/kernel/* lab/kind/run.sh lab/kind/stand-in/* release/*.sh release/debian/p*

tools:
	@[ "$$(id -u)" -ne 0 ] || lab/setup.sh lint
	@$(CARGO) deny --version >/dev/null 2>&1 || $(call FROM_CONDA,cargo-deny,0.19) || { echo "installing cargo-deny (about two minutes) ..."; \
	  $(CARGO) install --quiet --locked --debug --target-dir target/tools cargo-deny@0.20.2; }
