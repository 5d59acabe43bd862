# Runs tests on Debian's kernels under QEMU.

KERNELS = 5.10 6.1 6.12
KERNEL_TESTS = $(CARGO) test --locked --workspace --test end_to_end -- --ignored
# $(call KERNEL_CASE,VERSION): emulation is slow, so only one kernel runs all tests.
KERNEL_CASE = devices::$(or $(CASE),$(if $(filter 6.1,$1),,features::))
# $(call IN_GUEST,ARCHITECTURE,FOLDER OF THE PROGRAMS)
IN_GUEST = CARGO_TARGET_$1_UNKNOWN_LINUX_GNU_RUNNER='$(CURDIR)/integration/time-limit.sh $(CURDIR)/lab/kernel/run.sh' \
  PRELOAD='$(addprefix $(CURDIR)/$2/,lab ferrolb ferrolb-controller ferrolb-speaker)'
test-kernel:
	@lab/setup.sh kernel
	@for kernel in $(KERNELS); do lab/kernel/get.sh $$kernel >/dev/null || exit; done
	@lab/kubernetes/get.sh cluster >/dev/null
	$(CARGO) build --locked --workspace --bins --test end_to_end
	@$(KERNEL_TESTS) devices::$(CASE) --list | grep ': test$$' >/dev/null || { echo "test-kernel: no test's name begins with devices::$(CASE)" >&2; exit 1; }
	@failed=; $(foreach kernel,$(or $(KERNELS),$(error KERNELS is empty: name a version, such as 5.10)), \
	  KERNEL=$(kernel) $(call IN_GUEST,X86_64,target/debug) $(KERNEL_TESTS) $(call KERNEL_CASE,$(kernel)) --nocapture || failed+=' $(kernel)';) \
	  [ -z "$$failed" ] || { echo "test-kernel: failed on Linux$$failed" >&2; exit 1; }

ARM64 = aarch64-unknown-linux-gnu
test-arm64:
	@lab/setup.sh kernel kernel-arm64
	@lab/kernel/get.sh 6.1-arm64 >/dev/null
	@$(SUBMAKE) image ARCH=arm64
	release/toolchain.sh arm64 $(CARGO) build --locked --workspace --bin lab --test end_to_end
	install target/image/build/$(ARM64)/release/ferrolb{,-controller,-speaker} target/$(ARM64)/debug
	KERNEL=6.1-arm64 $(call IN_GUEST,AARCH64,target/$(ARM64)/debug) release/toolchain.sh arm64 $(KERNEL_TESTS) devices::features:: --nocapture
