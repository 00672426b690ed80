//! How much disk space the cache may use.

use std::str::FromStr;

use crate::Space;

/// An amount of disk space or memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Amount {
    /// A number of bytes.
    Bytes(u64),
    /// A percentage of all that there is.
    Percent(u8),
}

impl Amount {
    pub(crate) fn of(self, total: u64) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Percent(percent) => total / 100 * u64::from(percent),
        }
    }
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
        amount
            .ok_or_else(|| format!("'{text}' is not a valid size: use a value such as 20GB or 10%"))
    }
}

/// The default size limit: enough for the steps of a few dozen projects on a typical disk.
const MAX_USED: Amount = Amount::Percent(10);
/// The space that stays free for containers and images.
const MIN_FREE: Amount = Amount::Percent(10);
/// The space that the cache may keep even if other data has filled the disk.
const RESERVED: Amount = Amount::Percent(2);

/// The daemon's `builder` setting; see [`Space`]. Unset fields have defaults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// Whether collection is disabled, so that only `builder prune` removes records.
    pub off: bool,
    /// The amount that may always be kept. If set alone, it is also the limit, like Docker's `defaultKeepStorage`.
    pub reserved: Option<Amount>,
    /// The maximum size of the cache.
    pub max_used: Option<Amount>,
    /// The amount of disk space that should stay free.
    pub min_free: Option<Amount>,
    /// The limits of deployers' builds.
    pub deployers: crate::DeployerLimits,
}

impl Budget {
    /// Converts the budget to bytes for a disk of this size.
    pub(super) fn on(&self, disk: u64) -> Space {
        let bytes = |amount: Amount| amount.of(disk);
        let alone = self.reserved.filter(|_| self.min_free.is_none());
        // `Space` treats 0 as unlimited.
        let max_used = bytes(self.max_used.or(alone).unwrap_or(MAX_USED)).max(1);
        Space {
            reserved: self.reserved.map_or(bytes(RESERVED).min(max_used), bytes),
            max_used,
            min_free: bytes(self.min_free.unwrap_or(MIN_FREE)),
        }
    }
}

impl Space {
    /// Returns how many of the `used` bytes must be removed when the disk has `free` bytes available.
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
    fn a_full_disk_evicts_all_but_the_reserved_space() {
        let space = Budget::default().on(1000);
        assert_eq!(space.excess(100, 500), 0);
        assert_eq!(space.excess(130, 500), 30);
        assert_eq!(space.excess(90, 60), 40);
        assert_eq!(space.excess(90, 0), 70);
    }

    #[test]
    fn a_single_size_setting_is_the_limit() {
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
