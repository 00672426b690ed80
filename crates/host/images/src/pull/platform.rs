//! Selects the manifest for a platform from a list.

use std::fmt;

use crate::document::{Descriptor, PlatformDocument};
use crate::error::PullError;
use crate::record::ImageRecord;
use crate::types::Platform;

/// The requested platform of an image, using Go's names.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Wanted {
    os: String,
    architecture: String,
    variant: String,
}

impl Wanted {
    /// The host's platform.
    pub fn host() -> Self {
        let (architecture, variant) = normalize(std::env::consts::ARCH, "");
        Self {
            os: "linux".to_owned(),
            architecture,
            variant,
        }
    }

    /// Parses a client's request. `None` and an empty string mean the host's platform.
    pub(crate) fn parse_optional(text: Option<&str>) -> Result<Option<Self>, PullError> {
        text.filter(|text| !text.is_empty())
            .map(Self::parse)
            .transpose()
    }

    /// `linux/arm64`, `linux/arm/v7`, or an architecture or an operating system alone.
    pub fn parse(text: &str) -> Result<Self, PullError> {
        let bad = || PullError::BadPlatform(text.to_owned());
        let lower = text.to_ascii_lowercase();
        let parts: Vec<&str> = lower.split('/').collect();
        let is_word = |part: &&str| {
            !part.is_empty()
                && part
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.'))
        };
        if !parts.iter().all(is_word) {
            return Err(bad());
        }
        let host = Self::host();
        let (os, architecture, variant) = match parts.as_slice() {
            ["linux" | "windows" | "darwin" | "freebsd"] => {
                (parts[0], host.architecture.as_str(), "")
            }
            [architecture] => ("linux", *architecture, ""),
            [os, architecture] => (*os, *architecture, ""),
            [os, architecture, variant] => (*os, *architecture, *variant),
            _ => return Err(bad()),
        };
        let (architecture, variant) = normalize(architecture, variant);
        Ok(Self {
            os: os.to_owned(),
            architecture,
            variant,
        })
    }

    pub(crate) fn os(&self) -> &str {
        &self.os
    }

    /// The platform as fields of an image's configuration.
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = [
            ("os", self.os()),
            ("architecture", &self.architecture),
            ("variant", &self.variant),
        ];
        all.into_iter().filter(|(_, value)| !value.is_empty())
    }

    /// Whether the image can run on this platform.
    pub fn fits(&self, image: &ImageRecord) -> bool {
        self.accepts(&image.os, &image.architecture, &image.variant)
    }

    /// Rejects the image, which the user calls `name`, unless it [fits](Self::fits).
    pub fn require(&self, name: &str, image: &ImageRecord) -> Result<(), PullError> {
        if self.fits(image) {
            return Ok(());
        }
        Err(self.mismatch(name, &image.os, &image.architecture))
    }

    pub(crate) fn mismatch(&self, name: &str, os: &str, architecture: &str) -> PullError {
        PullError::Platform(format!(
            "image with reference {name} was found but does not match the specified platform: wanted {self}, actual: {os}/{architecture}"
        ))
    }

    /// Returns the best entry of a list. An entry without a platform is used if nothing fits better, as in Docker.
    pub(crate) fn choose<'a>(&self, list: &'a [Descriptor]) -> Option<&'a Descriptor> {
        let unknown = PlatformDocument::default();
        let rank = |descriptor: &Descriptor| {
            let platform = descriptor.platform.as_ref().unwrap_or(&unknown);
            if platform.os.is_empty() && platform.architecture.is_empty() {
                return Some(usize::MAX);
            }
            self.rank(&platform.os, &platform.architecture, &platform.variant)
        };
        let ranked = list
            .iter()
            .filter_map(|descriptor| Some((rank(descriptor)?, descriptor)));
        // Ties go to the first entry in the list.
        ranked
            .min_by_key(|(rank, _)| *rank)
            .map(|(_, descriptor)| descriptor)
    }

    /// Whether an image for the given platform can run on the requested one.
    pub(crate) fn accepts(&self, os: &str, architecture: &str, variant: &str) -> bool {
        self.rank(os, architecture, variant).is_some()
    }

    /// Ranks how well a platform fits: 0 is best, and `None` means that it does not fit.
    fn rank(&self, os: &str, architecture: &str, variant: &str) -> Option<usize> {
        let offered = normalize(architecture, variant);
        if os != self.os {
            return None;
        }
        self.runs()
            .iter()
            .position(|known| (known.0, known.1.as_str()) == (offered.0.as_str(), &offered.1))
    }

    /// The platforms that such a machine can run, best first, including older variants and its 32-bit counterpart.
    fn runs(&self) -> Vec<(&str, String)> {
        let numbered = |architecture: &'static str, variants: std::ops::RangeInclusive<u32>| {
            variants.rev().map(move |number| {
                let name = normalize(architecture, &format!("v{number}")).1;
                (architecture, name)
            })
        };
        let number = self
            .variant
            .strip_prefix('v')
            .and_then(|number| number.parse::<u32>().ok())
            // No real variant is this high, and the number determines the length of a list.
            .filter(|number| (1..100).contains(number));
        let mut runs = vec![(self.architecture.as_str(), self.variant.clone())];
        match (self.architecture.as_str(), number) {
            ("amd64", number) => {
                runs.extend(numbered("amd64", 1..=number.unwrap_or(1) - 1));
                runs.push(("386", String::new()));
            }
            ("arm64", number) => {
                runs.extend(numbered("arm64", 8..=number.unwrap_or(8) - 1));
                runs.extend(numbered("arm", 5..=8));
            }
            ("arm", Some(number)) => runs.extend(numbered("arm", 5..=number - 1)),
            _ => {}
        }
        runs
    }
}

impl fmt::Display for Wanted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        if !self.variant.is_empty() {
            write!(f, "/{}", self.variant)?;
        }
        Ok(())
    }
}

impl Platform {
    pub(crate) fn of(descriptor: &Descriptor) -> Self {
        let platform = descriptor.platform.clone().unwrap_or_default();
        Self {
            architecture: platform.architecture,
            os: platform.os,
            variant: platform.variant,
            os_version: platform.os_version,
        }
    }
}

/// Normalizes the architecture names that uname and images use. arm64 defaults to v8, and arm to v7.
fn normalize(architecture: &str, variant: &str) -> (String, String) {
    let (architecture, variant) = match (architecture, variant) {
        ("x86_64" | "x86-64" | "amd64", "v1") => ("amd64", ""),
        ("x86_64" | "x86-64", variant) => ("amd64", variant),
        ("aarch64" | "arm64", "8" | "v8") => ("arm64", ""),
        ("aarch64", variant) => ("arm64", variant),
        ("i386" | "i686" | "x86", _) => ("386", ""),
        ("armhf", _) | ("arm", "" | "7") => ("arm", "v7"),
        ("armel", _) | ("arm", "6") => ("arm", "v6"),
        ("arm", "5") => ("arm", "v5"),
        ("arm", "8") => ("arm", "v8"),
        ("powerpc64le", variant) => ("ppc64le", variant),
        ("loongarch64", variant) => ("loong64", variant),
        other => other,
    };
    (architecture.to_owned(), variant.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::Digest;

    /// Checks which of the platforms is chosen.
    fn check(wanted: &str, offered: &[&str], want: Option<&str>) {
        let list: Vec<Descriptor> = offered
            .iter()
            .map(|text| {
                let mut parts = text.split('/').map(str::to_owned);
                let platform = PlatformDocument {
                    os: parts.next().unwrap_or_default(),
                    architecture: parts.next().unwrap_or_default(),
                    variant: parts.next().unwrap_or_default(),
                    os_version: String::new(),
                };
                Descriptor {
                    media_type: String::new(),
                    digest: Digest::of(text.as_bytes()),
                    size: 0,
                    platform: (*text != "-").then_some(platform),
                    annotations: Default::default(),
                }
            })
            .collect();
        let got = Wanted::parse(wanted)
            .unwrap()
            .choose(&list)
            .map(|descriptor| descriptor.digest.clone());
        assert_eq!(
            got,
            want.map(|text| Digest::of(text.as_bytes())),
            "{wanted} of {offered:?}"
        );
    }

    #[test]
    fn the_best_entry_is_chosen() {
        let all = [
            "unknown/unknown",
            "linux/arm/v6",
            "linux/arm/v7",
            "linux/arm64/v8",
            "linux/amd64",
            "linux/386",
        ];
        check("linux/amd64", &all, Some("linux/amd64"));
        check("linux/x86_64", &all, Some("linux/amd64"));
        check("amd64", &all, Some("linux/amd64"));
        check("linux/arm64", &all, Some("linux/arm64/v8"));
        check("linux/aarch64/v8", &all, Some("linux/arm64/v8"));
        check("linux/arm", &all, Some("linux/arm/v7"));
        check("linux/arm/v6", &all, Some("linux/arm/v6"));
        check("linux/arm/v5", &all, None);
        check("linux/arm/v8", &all, Some("linux/arm/v7"));
        check("linux/s390x", &all, None);
        check("windows/amd64", &all, None);
        check(
            "linux/amd64/v3",
            &["linux/amd64", "linux/amd64/v2", "linux/amd64/v4"],
            Some("linux/amd64/v2"),
        );
        check("linux/amd64", &["linux/amd64/v2"], None);
        // Docker accepts these too.
        check(
            "linux/amd64",
            &["linux/arm64", "linux/386"],
            Some("linux/386"),
        );
        check(
            "linux/amd64",
            &["linux/386", "linux/amd64"],
            Some("linux/amd64"),
        );
        check("linux/386", &["linux/amd64"], None);
        check(
            "linux/arm64",
            &["linux/arm/v6", "linux/arm/v7", "linux/arm/v5"],
            Some("linux/arm/v7"),
        );
        check("linux/arm/v7", &["linux/arm64"], None);
        check("linux/amd64", &["-"], Some("-"));
        check("linux/amd64", &["linux/arm64", "/", "-"], Some("/"));
        check("linux/amd64", &["-", "linux/386"], Some("linux/386"));
        check("linux/s390x", &["unknown/unknown", "-"], Some("-"));
    }

    #[test]
    fn wrong_platforms_are_refused() {
        for text in [
            "",
            "/",
            "linux/",
            "linux/amd64/v1/x",
            "linux amd64",
            "linux/a$",
        ] {
            assert!(Wanted::parse(text).is_err(), "{text:?}");
        }
        assert_eq!(
            Wanted::parse("Linux/ARM64").unwrap().to_string(),
            "linux/arm64"
        );
    }
}
