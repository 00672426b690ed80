//! The memory that this host can give to programs.

/// The bytes of the host's memory that are free, or that caches would give up. `None` if the kernel does not tell.
pub fn available_memory() -> Option<u64> {
    let meminfo = std::fs::read_to_string("/proc/meminfo").ok()?;
    let arcstats = std::fs::read_to_string("/proc/spl/kstat/zfs/arcstats");
    available(&meminfo, &arcstats.unwrap_or_default())
}

/// The kernel's estimate leaves out the cache of ZFS, which may take nearly all memory, and shrinks to `c_min` on demand.
fn available(meminfo: &str, arcstats: &str) -> Option<u64> {
    let of_kernel = |name| field(meminfo, name, 1)?.checked_mul(1024);
    let cache = field(arcstats, "size", 2).zip(field(arcstats, "c_min", 2));
    let spare = cache.map_or(0, |(size, least)| size.saturating_sub(least));
    let available = of_kernel("MemAvailable:")?.saturating_add(spare);
    // A system container sees its own share of the memory, but the cache of the whole host.
    Some(available.min(of_kernel("MemTotal:")?))
}

/// The number in a column of the line whose first word is `name`.
fn field(table: &str, name: &str, column: usize) -> Option<u64> {
    let is_named = |line: &&str| line.split_whitespace().next() == Some(name);
    let line = table.lines().find(is_named)?;
    line.split_whitespace().nth(column)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_of_zfs_is_available_above_its_minimum() {
        let meminfo = "MemTotal:    4194304 kB\nMemAvailable:  102400 kB\n";
        let cache = |mebibytes: u64| {
            let (least, size) = (128 << 20, mebibytes << 20);
            format!("name type data\nc_min   4  {least}\ndata_size 4 7\nsize    4  {size}\n")
        };
        for (arcstats, mebibytes) in [
            (String::new(), 100),
            (cache(64), 100),
            (cache(3072), 3044),
            (cache(9999), 4096),
        ] {
            assert_eq!(available(meminfo, &arcstats), Some(mebibytes << 20));
        }
        assert!(available_memory().is_some_and(|it| it > 0));
    }
}
