# What one types; each target installs what it needs first. A target without a recipe has it in make/.
SHELL := /bin/bash
.DEFAULT_GOAL := help
CARGO ?= cargo
# With a test among the targets, the programs have the features of the tests, and `make test` does not build them again.
BUILD_PROGRAMS = $(CARGO) build --locked --workspace --bins --test dependencies
DEBUG = "$$($(CARGO) metadata --no-deps --format-version 1 | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')/debug"
LAB = $(DEBUG)/lab
SUBMAKE = $(MAKE) --no-print-directory
# Always the whole workspace: with the features of one crate, much is built anew.
RUN = $(CARGO) test --locked --workspace --no-fail-fast

include make/tools.mk make/schedule.mk make/kernels.mk make/soak.mk make/lints.mk make/macos.mk

.PHONY: help setup demo cluster-demo kind test-kernel test-arm64 test test-cluster test-versions test-long ci conformance released check simulation \
  properties fuzz kubernetes bench compare soak chart image release release-test docs site fmt lint advisories check-macos screenshot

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

test-kernel: ## Test on Debian's Linux 5.10, 6.1 and 6.12 under QEMU, on 6.1 also VLANs, bonds, VRFs, IP-in-IP and IPVS (KERNELS=5.10 and CASE=ipvs select)
test-arm64: ## Test the programs of `make image ARCH=arm64` on Debian's arm64 kernel under QEMU: layer 2, BGP, a drain and a crash

test: schedule ## Run the tests that do not need Kubernetes, Helm or Go: unit, simulation, fuzzers, routers and the daemons in namespaces
test-cluster: schedule ## Run the Kubernetes tests: API server, chart, cluster, migration (needs Go; the cluster needs root)
test-long: schedule ## Run the long checks: the tests of integration/variants.txt, lint, the long simulations, new seeds for the property tests, a minute for each fuzzer
ci: schedule ## Run `test`, the lints, and those tests of `test-cluster` that .ci/kubernetes-tests.txt names

VERSIONS = 1.25 1.37
# Installation and removal, a drain, a crash, upgrades, small clusters, and a migration.
VERSION_TESTS = installation::one_installation quickstart:: planned::addresses_leave_a_drained planned::a_rolling_update \
  failover::the_addresses_of_a_crashed upgrade::an_upgrade_from_the_last controllers::on_control_plane migration::with_bgp
test-versions: setup ## Test on the oldest and the newest Kubernetes: installation, drain, crash, upgrade, removal (VERSIONS=1.31; needs root, Go and micromamba)
	@[ "$$(id -u)" -eq 0 ] || { echo "test-versions: this needs root: run it with sudo" >&2; exit 1; }
	@lab/setup.sh cluster routers
	@$(BUILD_PROGRAMS) --test cluster
	@for version in $(VERSIONS); do \
	  $(SUBMAKE) kubernetes PROGRAMS='cluster helm metallb' KUBERNETES=$$version && \
	  KUBERNETES=$$version $(RUN) --test cluster -- --test-threads=1 $(VERSION_TESTS) || failed+=" $$version"; \
	done; [ -z "$$failed" ] || { echo "test-versions: failed on$$failed" >&2; exit 1; }

conformance: setup ## Run Kubernetes' own tests of load balancers (PROTOCOL=layer2 or bgp, FOCUS='source ranges': only some; needs root and Go)
	@[[ '$(PROTOCOL)' =~ ^(layer2|bgp|)$$ ]] || { echo "conformance: PROTOCOL must be layer2 or bgp" >&2; exit 1; }
	@[ "$$(id -u)" -eq 0 ] || { echo "conformance: this needs root: run it with sudo" >&2; exit 1; }
	@lab/setup.sh cluster routers conformance
	@$(SUBMAKE) kubernetes PROGRAMS='cluster helm conformance'
	@$(BUILD_PROGRAMS) --test cluster
	@$(LAB) cluster check
	TEST_TIME_LIMIT=7200 $(RUN) --test cluster -- --ignored conformance::$(PROTOCOL)

# The chart and the image of the previous release. The cluster's tests upgrade from them, and are skipped without them.
BUILT_RELEASES = $(or $(FERROLB_CACHE),$(or $(XDG_CACHE_HOME),$(HOME)/.cache)/ferrolb)/released
# A folder counts if it has a release's chart, and not by its name alone.
RELEASED = $(abspath $(addsuffix /../..,$(firstword $(wildcard $(addsuffix /*/ferrolb-*.tgz,../released ../*/released $(BUILT_RELEASES))))))
ifneq ($(RELEASED),)
export FERROLB_RELEASED ?= $(RELEASED)
endif
released: setup ## Build the previous release from its commit, once per user, for the tests that upgrade from it
	@lab/released.sh $(BUILT_RELEASES)

# Crates with a file that differs from where this branch left its upstream, or from the last commit where it has none.
CHANGED = $(sort $(foreach file,$(shell git diff --name-only "$$(git merge-base HEAD '@{upstream}' 2>/dev/null || echo HEAD)"; \
  git ls-files --others --exclude-standard),$(firstword $(subst /, ,$(file)))))
CRATES = $(filter $(CHANGED),$(patsubst %/src/lib.rs,%,$(wildcard */src/lib.rs)))

# With the package `integration`, which has no library, the crates have the features of the workspace: nothing else is built anew.
check: ## Run quick checks (under two minutes): fmt, clippy, the unit tests of the crates that were changed
	$(CARGO) fmt --all --check
	$(CARGO) clippy $(LINTS) --quiet --locked --workspace --all-targets -- -D warnings
	$(if $(CRATES),$(CARGO) test --quiet --locked --lib $(CRATES:%=-p ferrolb-%) -p ferrolb-integration,@echo "no crate was changed: no unit tests")

SIMULATED = bgp gossip integration speaker
simulation: ## Simulate random faults in virtual time: 1,000 runs each of election, rings and BGP sessions (SEEDS), 200 of routes to pods (POD_SEEDS), 2,000 twins (TWIN_SEEDS)
	TEST_TIME_LIMIT=14400 SEEDS=$${SEEDS:-1000} TWIN_SEEDS=$${TWIN_SEEDS:-2000} $(CARGO) test --profile simulation --locked --no-fail-fast \
	  $(SIMULATED:%=-p ferrolb-%) --test simulation --test rings --test session -- --show-output

# Each run of a long tier draws one seed for all its parts, and prints it.
export NEW_SEED := $(or $(PROPTEST_RNG_SEED),$(NEW_SEED),$(shell echo $$((RANDOM << 15 | RANDOM))))
SEEDED = PROPTEST_RNG_SEED=$(NEW_SEED)
properties: ## Run the unit and property tests with a new seed (PROPTEST_RNG_SEED=7 repeats one)
	$(SEEDED) $(call WITHOUT_KUBERNETES,$(UNIT_TESTS) fuzz,--lib)

FUZZ = $(SEEDED) SEED=$(or $(SEED),$(NEW_SEED)) TEST_TIME_LIMIT=$$((4800 + 20 * $${FUZZ_SECONDS:-60})) FUZZ_SECONDS=$${FUZZ_SECONDS:-60} $(RUN) --quiet
fuzz: ## Fuzz the network protocols for a minute each (FUZZ_SECONDS): gossip, ARP and NDP, BGP, BFD
	$(FUZZ) --lib -- fuzz --nocapture
	$(FUZZ) --test fuzz -- --nocapture

PROGRAMS = cluster helm helm4 metallb metallb-chart flannel kube-router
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

compare: setup ## Run the same events with ferrolb and MetalLB, and fail where ferrolb loses more clients (EVENTS=stall,cordon SERIES=3 SEED=7 JOBS=8 BINARIES=FOLDER; needs Go)
	@lab/setup.sh compare
	@$(SUBMAKE) kubernetes PROGRAMS='cluster metallb'
	@$(BUILD_PROGRAMS) --quiet
	@$(LAB) compare $(EVENTS:%=--events %) $(SERIES:%=--series %) $(SEED:%=--seed %) $(JOBS:%=--jobs %) $(BINARIES:%=--binaries %)

soak: setup kubernetes node-modules ## Run the soak tests: 100,000 seeds of the simulation, 200 crashes and 1,000 faults in the lab, 100 on a cluster, 190 faults of the control plane

chart: kubernetes ## Check and package the chart: target/chart/ferrolb-VERSION.tgz
	@helm=$$(lab/kubernetes/get.sh helm)/helm; $$helm lint --strict charts/ferrolb && \
	  $$helm package charts/ferrolb --destination target/chart

ARCH = $(shell uname -m)
IMAGE_NAME =
TOOLCHAIN = release/toolchain.sh '$(ARCH)'
# The builder itself is compiled for this machine, and then runs with the toolchain of ARCH.
image: ## Build static binaries and the container image, without a container engine: target/image (ARCH=arm64; TWICE=1: also check that it is reproducible)
	@$(TOOLCHAIN) echo "building (the first time takes about a quarter of an hour) ..."
	$(CARGO) build --locked --quiet -p ferrolb-release --bin image
	@$(TOOLCHAIN) $(DEBUG)/image $(if $(TWICE),--twice) $(IMAGE_NAME:%=--name %)

release: setup release-tools ## Build and sign all artefacts for this architecture: target/release-artefacts (REGISTRY=HOST/OWNER: also push the image and chart; SIGNING_KEY=FILE)
	release/build.sh
	release/publish.sh

release-test: release-tools ## Install each artefact of `make release` in a clean root (needs root; CARGO_INSTALL=1: also `cargo install --git`, some minutes)
	release/test.sh

docs: ## Regenerate docs/values.md, docs/reference.md, docs/faults.md, docs/failures.svg and the entries of the chart's schema
	BLESS=1 $(CARGO) test --locked --quiet -p ferrolb-integration --test chart -- schema
	BLESS=1 $(CARGO) test --locked --quiet -p ferrolb-integration --test chart -- reference picture

MDBOOK_VERSION = 0.5.2
site: ## Build the manual as a web site with navigation and search: target/site
	@$(call RUST_TOOL,mdbook,$(MDBOOK_VERSION))
	@PATH="$(CURDIR)/target/tools/mdbook-$(MDBOOK_VERSION)/bin:$$PATH" site/build.sh

fmt: ## Format the code
	$(CARGO) fmt --all

lint: tools lint-scripts lint-python lint-javascript lint-workflows lint-site ## Run all linters: fmt, clippy (also on each leaf crate without its driver), documentation, dependencies, scripts, workflows, links

advisories: tools ## Check the crates against the security advisories of RustSec (needs access to GitHub)
	$(CARGO) deny check advisories

check-macos: ## Check that the command line compiles for macOS; nothing is linked or run

screenshot: ## Crash a node in a lab, and save the live page as docs/web.png
	@lab/setup.sh routers browser
	$(CARGO) build --quiet --locked --workspace
	lab/screenshot.sh docs/web.png
