# Runs the tiers of tests: test, test-cluster, test-long and ci.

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
# Such a part may get no processor until the others have ended.
IN_IDLE_TIME = env TEST_TIME_LIMIT=4800 chrt --idle 0

# `make test-cluster` runs these test programs, and the modules named with_kubernetes of all others. `make test` runs the rest;
# lab/kubernetes/get.sh refuses to serve it.
KUBERNETES_TESTS = apiserver chart cluster consistency web
ALL_TESTS = $(notdir $(basename $(wildcard */tests/*.rs)) $(patsubst %/,%,$(dir $(wildcard */tests/*/main.rs))))
OTHER_TESTS = $(sort $(filter-out $(KUBERNETES_TESTS),$(ALL_TESTS)))
NETWORK_TESTS = interop lab netns scenarios
UNIT_TESTS = $(filter-out end_to_end fuzz simulation $(NETWORK_TESTS),$(OTHER_TESTS))
VARIANTS = $(shell grep '^[a-z]' integration/variants.txt)
# This test runs after all rows. It limits a pause that lasts until the pods of FRR-K8s have started, which takes twice as long beside them.
NEEDS_IDLE_MACHINE = migration::losses::with_both_and_an_address_on_each_node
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
	@$(if $(filter test-long,$(TIERS)),echo "the seed of the property tests and fuzzers is PROPTEST_RNG_SEED=$(NEW_SEED)")
	@GOGC=300 $(MAKE) --no-print-directory --jobs --keep-going TIERS='$(TIERS)' rows; \
	  made=$$?; $(STEP) --summary && exit $$made
rows: $(ROWS)
	@$(if $(filter test-cluster,$(TIERS)),$(STEP) idle-machine $(call WITH_KUBERNETES,cluster,$(NEEDS_IDLE_MACHINE)); true)

part-packages:
	@[ "$$(id -u)" -ne 0 ] || lab/setup.sh bgp ndisc6 hosts $(if $(filter row-cluster,$(ROWS)),cluster browser compare) || $(SKIPPING)
part-kubernetes:
	@+$(STEP) kubernetes $(SUBMAKE) node-modules kubernetes PROGRAMS='cluster helm helm4 metallb metallb-chart'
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
	@$(STEP) cluster $(call WITH_KUBERNETES,cluster) --test-threads=2 $(NEEDS_IDLE_MACHINE:%=--skip %); true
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
	@+for part in simulation properties fuzz; do $(STEP) $$part $(IN_IDLE_TIME) $(SUBMAKE) $$part; done; true
