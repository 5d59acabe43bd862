# Checks that the command line compiles for macOS.

MACOS = aarch64-apple-darwin
# conda-forge's toolchain, for machines where rustup cannot add a target.
MACOS_RUST_VERSION = 1.96.0
MACOS_RUST = $(CURDIR)/target/tools/rust-macos-$(MACOS_RUST_VERSION)/bin
# Overrides ring's build script by its `links` name: it would compile C with Apple's SDK, and a check links nothing.
# The assembly code of psm needs only clang.
RING_VERSION = $(shell sed --quiet '/^name = "ring"$$/ { n; s/[^0-9.]//g; p }' Cargo.lock)
WITHOUT_C = --config 'target.$(MACOS).ring_core_$(subst .,_,$(RING_VERSION))_.rustc-link-lib=[]'
check-macos:
	@lab/setup.sh clang
	@[ -x $(MACOS_RUST)/cargo ] || rustup target add $(MACOS) 2>/dev/null || \
	  $(call FROM_CONDA,rust,$(MACOS_RUST_VERSION) rust-std-$(MACOS)=$(MACOS_RUST_VERSION),-macos-$(MACOS_RUST_VERSION)) || \
	  { echo "check-macos: neither rustup nor micromamba can install Rust's standard library for $(MACOS)" >&2; exit 1; }
	PATH="$(MACOS_RUST):$$PATH" TARGET_CC=clang $(CARGO) check --target-dir target/macos --locked -p ferrolb-cli --target $(MACOS) $(WITHOUT_C)
