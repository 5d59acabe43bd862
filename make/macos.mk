# Checks that the command line compiles for macOS.

MACOS = aarch64-apple-darwin
# Overrides ring's build script by its `links` name: it would compile C with Apple's SDK, and a check links nothing.
# The assembly code of psm needs only clang.
RING_VERSION = $(shell sed --quiet '/^name = "ring"$$/ { n; s/[^0-9.]//g; p }' Cargo.lock)
WITHOUT_C = --config 'target.$(MACOS).ring_core_$(subst .,_,$(RING_VERSION))_.rustc-link-lib=[]'
check-macos:
	@lab/setup.sh clang
	@rustup target add $(MACOS)
	TARGET_CC=clang $(CARGO) check --target-dir target/macos --locked -p ferrolb-cli --target $(MACOS) $(WITHOUT_C)
