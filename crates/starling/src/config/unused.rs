//! `unused-images-limit`.

use std::str::FromStr;

/// The default limit in a swarm, where each update leaves another unused image. It fits a few dozen common images.
const IN_A_SWARM: u64 = 10 << 30;

/// How much disk space a host allows for unused images.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnusedLimit {
    /// The setting is unset.
    Usual,
    Off,
    Bytes(u64),
}

impl UnusedLimit {
    /// The limit in bytes, or `None` if images are not collected.
    pub(crate) fn bytes(self, in_swarm: bool) -> Option<u64> {
        match self {
            Self::Usual => in_swarm.then_some(IN_A_SWARM),
            Self::Off => None,
            Self::Bytes(bytes) => Some(bytes),
        }
    }
}

impl FromStr for UnusedLimit {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        match text {
            "" => Ok(Self::Usual),
            "off" => Ok(Self::Off),
            size => notation::units::parse_bytes(size)
                .ok()
                .and_then(|bytes| u64::try_from(bytes).ok())
                .map(Self::Bytes)
                .ok_or_else(|| {
                    anyhow::anyhow!(
                        "unused-images-limit must be a size such as 20g, or off, not '{size}'"
                    )
                }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hosts_of_a_swarm_collect_unasked() {
        let both = |text: &str| {
            [false, true].map(|swarm| text.parse::<UnusedLimit>().unwrap().bytes(swarm))
        };
        assert_eq!(both(""), [None, Some(10 << 30)]);
        assert_eq!(both("off"), [None; 2]);
        assert_eq!(both("2g"), [Some(2 << 30); 2]);
        assert!("-1".parse::<UnusedLimit>().is_err() && "80%".parse::<UnusedLimit>().is_err());
    }
}
