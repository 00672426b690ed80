//! The C library's allocator settings for a process that runs for months.

/// Allocations from this size in bytes on get their own mapping, which is returned to the kernel when they are freed.
/// The buffers of streams are smaller, and snapshots are larger.
#[cfg(target_env = "gnu")]
const OWN_MAPPING_BYTES: libc::c_int = 512 << 10;

/// Keeps freed memory from piling up. Call it before the first thread is started.
///
/// By default glibc raises its threshold to the largest block that was freed, and makes eight arenas per core. Each
/// arena then keeps the room of the snapshots and backups that it once held.
pub fn return_freed_memory() {
    #[cfg(target_env = "gnu")]
    {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let arenas = libc::c_int::try_from(cores.max(2)).unwrap_or(libc::c_int::MAX);
        for (setting, value) in [
            (libc::M_MMAP_THRESHOLD, OWN_MAPPING_BYTES),
            (libc::M_ARENA_MAX, arenas),
        ] {
            // SAFETY: the call takes two numbers and changes only the allocator's settings, under its lock.
            let accepted = unsafe { libc::mallopt(setting, value) };
            debug_assert_eq!(accepted, 1, "glibc knows the setting {setting}");
        }
    }
}

/// Returns the free pages between blocks that are in use, which glibc would keep. This takes each arena's lock in turn.
pub fn trim_heap() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call takes a number, and changes only free memory, under the allocator's locks.
    unsafe {
        libc::malloc_trim(0);
    }
}
