# The linters.
.PHONY: lint-scripts lint-javascript lint-python lint-workflows lint-site

# Cargo locks its directory while it checks, and the tests beside the lints would wait for minutes.
LINTS = --target-dir target/lint
# Features that only tests turn on: with them, the documentation reuses the crates that clippy has checked.
TEST_FEATURES = --features nix/ptrace,tokio/io-std,tokio/test-util

lint:
	$(CARGO) fmt --all --check
	$(CARGO) clippy $(LINTS) --locked --workspace --all-targets -- -D warnings
	$(CARGO) clippy $(LINTS) --locked --no-default-features -p ferrolb-gossip -p ferrolb-l2 -p ferrolb-bgp -p ferrolb-bfd -p ferrolb-fib -p ferrolb-netfilter --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc $(LINTS) --locked --workspace --no-deps --quiet $(TEST_FEATURES)
	$(CARGO) deny --log-level error check bans licenses sources

# Every file whose first line names a shell.
SCRIPTS = $(shell git ls-files --cached --others --exclude-standard | xargs grep --no-messages --line-number -I --max-count=1 '^.!/.*[/ ]\(ba\)\?sh\b' | \
  sed --quiet 's/:1:.*//p')
lint-scripts: tools
	@if command -v shellcheck >/dev/null; then shellcheck $(SCRIPTS); else echo "skipped: not installed (lab/setup.sh lint) [shellcheck]"; fi

lint-javascript: node-modules
	@if command -v npm >/dev/null; then cd cli && npm run --silent lint; else echo "skipped: they need Node.js 26 [tsc, eslint]"; fi

RUFF_VERSION = 0.17
MYPY_VERSION = 2.5
RUFF = $(CURDIR)/target/tools/ruff-$(RUFF_VERSION)/bin/ruff
MYPY = $(CURDIR)/target/tools/mypy-$(MYPY_VERSION)/bin/mypy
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

LYCHEE_VERSION = 0.23.0
# Links to other sites are not followed.
lint-site: site
	@$(call RUST_TOOL,lychee,$(LYCHEE_VERSION))
	target/tools/lychee-$(LYCHEE_VERSION)/bin/lychee --offline --include-fragments --no-progress --root-dir $(CURDIR)/target/site 'target/site/**/*.html'
