//! Whether a daemon's use of a resource stays flat over a run.

/// By how much a level may rise, in percent, because allocators keep some of the memory of past peaks.
const TOLERANCE_PERCENT: u64 = 10;

/// The level of a resource early and late in a run.
///
/// The first quarter does not count, because bounded logs and caches are still filling. Medians ignore the peaks
/// that faults and snapshots cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Growth {
    /// The median of the second quarter.
    pub early: u64,
    /// The median of the last quarter.
    pub late: u64,
}

impl Growth {
    /// From samples at even intervals; `None` if a quarter has none.
    pub fn of(samples: &[u64]) -> Option<Growth> {
        let quarter = samples.len() / 4;
        Some(Growth {
            early: median(&samples[quarter..2 * quarter])?,
            late: median(&samples[samples.len() - quarter..])?,
        })
    }

    /// Whether the level rose by no more than the tolerance plus `allowance`.
    pub fn is_flat(self, allowance: u64) -> bool {
        self.late <= self.early + self.early * TOLERANCE_PERCENT / 100 + allowance
    }
}

fn median(samples: &[u64]) -> Option<u64> {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::Growth;

    fn is_flat(level: impl Fn(u64) -> u64) -> bool {
        let samples: Vec<u64> = (0..400).map(level).collect();
        Growth::of(&samples).unwrap().is_flat(5)
    }

    #[test]
    fn filling_compaction_and_peaks_are_flat() {
        assert!(is_flat(|time| time.min(100)));
        assert!(is_flat(|time| 100 + time % 20 * 10));
        assert!(is_flat(|time| if time > 380 { 9000 } else { 100 }));
    }

    #[test]
    fn a_leak_is_not_flat_even_below_compaction() {
        assert!(!is_flat(|time| 100 + time / 8));
        assert!(!is_flat(|time| 100 + time % 20 * 10 + time / 2));
    }

    #[test]
    fn too_few_samples_give_no_verdict() {
        assert_eq!(Growth::of(&[1, 2, 3]), None);
    }
}
