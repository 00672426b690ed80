//! How much of the disk the cache may take.

use std::str::FromStr;

use crate::Space;

/// A part of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Amount {
    /// So many bytes.
    Bytes(u64),
    /// So many hundredths of it.
    Percent(u8),
}

impl FromStr for Amount {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let amount = match text.strip_suffix('%') {
            Some(number) => number
                .parse()
                .ok()
                .filter(|number| *number <= 100)
                .map(Self::Percent),
            None => notation::units::parse_bytes(text)
                .ok()
                .and_then(|bytes| bytes.try_into().ok())
                .map(Self::Bytes),
        };
        amount.ok_or_else(|| format!("'{text}' is no size: write for example 20GB or 10%"))
    }
}

/// What the cache may take unless the operator says more: the steps of some dozens of projects, on a common disk.
const MAX_USED: Amount = Amount::Percent(10);
/// What stays free for containers and images.
const MIN_FREE: Amount = Amount::Percent(10);
/// What the cache may keep on a disk that others have filled.
const RESERVED: Amount = Amount::Percent(2);

/// The daemon's setting `builder.gc`; see [`Space`]. What is not said has a default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// Nothing goes but by `builder prune`.
    pub off: bool,
    /// So much may always stay. Said alone, it is the limit too, as Docker's `defaultKeepStorage` was.
    pub reserved: Option<Amount>,
    /// No more may stay.
    pub max_used: Option<Amount>,
    /// So much of the disk should be free.
    pub min_free: Option<Amount>,
}

impl Budget {
    /// In bytes, on a disk of this size.
    pub(super) fn on(&self, disk: u64) -> Space {
        let bytes = |amount| match amount {
            Amount::Bytes(bytes) => bytes,
            Amount::Percent(percent) => disk / 100 * u64::from(percent),
        };
        let alone = self.reserved.filter(|_| self.min_free.is_none());
        // To `Space`, 0 is no limit.
        let max_used = bytes(self.max_used.or(alone).unwrap_or(MAX_USED)).max(1);
        Space {
            reserved: self.reserved.map_or(bytes(RESERVED).min(max_used), bytes),
            max_used,
            min_free: bytes(self.min_free.unwrap_or(MIN_FREE)),
        }
    }
}

impl Space {
    /// Bytes that must go of `used`, when the disk has `free`.
    pub(super) fn excess(&self, used: u64, free: u64) -> u64 {
        let above_reserved = used.saturating_sub(self.reserved);
        let above_max = match (self.max_used, self.min_free) {
            (0, 0) => above_reserved,
            (0, _) => 0,
            (max, _) => used.saturating_sub(max),
        };
        above_max
            .max(self.min_free.saturating_sub(free))
            .min(above_reserved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_takes_all_but_what_is_reserved() {
        let space = Budget::default().on(1000);
        assert_eq!(space.excess(100, 500), 0);
        assert_eq!(space.excess(130, 500), 30);
        assert_eq!(space.excess(90, 60), 40);
        assert_eq!(space.excess(90, 0), 70);
    }

    #[test]
    fn one_size_alone_is_the_limit() {
        let size = "1%".parse().ok();
        for budget in [
            Budget {
                reserved: size,
                ..Budget::default()
            },
            Budget {
                max_used: size,
                ..Budget::default()
            },
        ] {
            assert_eq!(budget.on(1000).excess(50, 500), 40);
        }
        assert_eq!(
            Space {
                reserved: 10,
                ..Space::default()
            }
            .excess(50, 0),
            40
        );
    }
}
