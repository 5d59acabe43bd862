//! Settings of the C library's allocator that keep a long-running process small.

/// Size in bytes from which free blocks are returned to the system at once (`M_MMAP_THRESHOLD`). This is glibc's default; unless it is set,
/// glibc raises it to the largest block that was ever freed.
#[cfg(target_env = "gnu")]
const MMAP_THRESHOLD: libc::c_int = 128 * 1024;

/// Returns free memory to the system, for use after large temporary data. It takes some milliseconds with thousands of Services.
pub fn trim_memory() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "there is no safe way to malloc_trim(3)")]
    // SAFETY: malloc_trim(3) takes a number and may be called at any time.
    unsafe {
        libc::malloc_trim(0)
    };
}

/// Makes all threads share one heap, so that one can use what another has freed. Call it before threads start.
pub(crate) fn configure() {
    #[cfg(target_env = "gnu")]
    for (parameter, value) in [(libc::M_ARENA_MAX, 1), (libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD)] {
        #[expect(unsafe_code, reason = "there is no safe way to mallopt(3)")]
        // SAFETY: mallopt(3) takes two numbers, and ignores unknown parameters and values.
        let accepted = unsafe { libc::mallopt(parameter, value) } == 1;
        if !accepted {
            tracing::debug!(parameter, value, "mallopt(3) refuses a parameter");
        }
    }
}
