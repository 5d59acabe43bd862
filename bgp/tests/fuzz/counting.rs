//! Allocator with counters for each thread, so that other threads, such as that of the test harness, do not count.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// The system's allocator with counters.
pub(crate) struct Counting;

// Constants without a destructor: their use neither allocates nor fails, as an allocator needs it.
thread_local! {
    static CALLS: Cell<usize> = const { Cell::new(0) };
    static HELD: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
}

/// Allocations of this thread so far.
pub(crate) fn calls() -> usize {
    CALLS.get()
}

/// Octets that this thread has allocated and not freed.
pub(crate) fn held() -> usize {
    HELD.get()
}

/// Peak of allocated octets since the last call.
pub(crate) fn peak() -> usize {
    PEAK.replace(HELD.get())
}

fn allocated(octets: usize) {
    CALLS.set(CALLS.get() + 1);
    HELD.set(HELD.get() + octets);
    PEAK.set(PEAK.get().max(HELD.get()));
}

/// A thread may free what another one has allocated.
fn freed(octets: usize) {
    HELD.set(HELD.get().saturating_sub(octets));
}

#[expect(unsafe_code, reason = "an allocator is unsafe by its interface")]
// SAFETY: every call goes unchanged to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        allocated(layout.size());
        // SAFETY: the caller keeps the contract of the same method.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        freed(layout.size());
        // SAFETY: the caller keeps the contract of the same method.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        freed(layout.size());
        allocated(size);
        // SAFETY: the caller keeps the contract of the same method.
        unsafe { System.realloc(pointer, layout, size) }
    }
}
