# The soak tests. Each command also runs alone.

soak: export TEST_TIME_LIMIT ?= 86400
soak: export PROPTEST_RNG_SEED = $(NEW_SEED)
soak:
	@lab/setup.sh cluster routers keepalived browser quic
	@echo "PROPTEST_RNG_SEED=$$PROPTEST_RNG_SEED"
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
	  migration:: flannel:: quic::
	FERROLB_SOAK=1 $(CARGO) test --release --locked --workspace --test web -- --test-threads=1 --nocapture
	SEEDS=$${SEEDS:-2000} $(CARGO) test --release --locked --workspace --test rings
	FERROLB_EVERY_STEP=1 $(CARGO) test --release --locked --workspace --test cluster -- --include-ignored --test-threads=1 calico::
	$(CARGO) run --release --locked --quiet -p ferrolb-lab --bin lab -- churn
