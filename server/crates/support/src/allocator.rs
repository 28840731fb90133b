//! Makes glibc's allocator give freed memory back. By default each thread keeps up to 64 MiB, which
//! no budget counts. With another C library these functions do nothing.

#[cfg(target_env = "gnu")]
#[expect(
    unsafe_code,
    reason = "both take only numbers, and lock the arenas that they change"
)]
mod glibc {
    use std::ffi::c_int;

    pub(super) const M_TRIM_THRESHOLD: c_int = -1;
    pub(super) const M_MMAP_THRESHOLD: c_int = -3;

    unsafe extern "C" {
        pub(super) safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
        pub(super) safe fn malloc_trim(pad: usize) -> c_int;
    }
}

/// From now on a large buffer is unmapped when it is freed.
pub fn release_large_buffers() {
    #[cfg(target_env = "gnu")]
    {
        glibc::mallopt(glibc::M_MMAP_THRESHOLD, 512 << 10);
        glibc::mallopt(glibc::M_TRIM_THRESHOLD, 2 << 20);
    }
}

/// Returns the free pages between small allocations, such as those of a tree.
pub fn release_free_pages() {
    #[cfg(target_env = "gnu")]
    glibc::malloc_trim(0);
}
