//! What a host has, and whether Starling can be installed on it.

use crate::failed;
use client::Result;

/// The script that prints the facts.
pub(crate) const PROBE: &str = include_str!("probe.sh");
/// The oldest Linux that the daemon runs on.
const OLDEST_KERNEL: &str = "5.14";

/// The output of [`PROBE`]: lines of `NAME=VALUE`, among whatever the user's profile prints.
pub(crate) struct Facts(pub(crate) String);

impl Facts {
    /// Returns a value, which is empty if the host did not report it.
    pub(crate) fn get(&self, name: &str) -> &str {
        let mut pairs = self.0.lines().rev().filter_map(|line| line.split_once('='));
        pairs
            .find(|(key, _)| *key == name)
            .map_or("", |(_, value)| value.trim())
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    /// Fails unless the host can run Starling, and the user can install it.
    pub(crate) fn check(&self) -> Result<()> {
        let (system, kernel) = (self.get("system"), self.get("kernel"));
        if system != "Linux" || numbers(kernel) < numbers(OLDEST_KERNEL) {
            return Err(failed(format!(
                "the host runs {system} {kernel}, and Starling needs Linux {OLDEST_KERNEL} or later"
            )));
        }
        if !self.has("root") {
            return Err(failed(
                "the SSH user cannot run sudo without a password: allow that in sudoers, or use --generic-ssh-user root",
            ));
        }
        Ok(())
    }

    /// Fails if the host cannot run this binary.
    pub(super) fn check_own_binary(&self) -> Result<()> {
        let (ours, theirs) = (std::env::consts::ARCH, self.get("architecture"));
        if !theirs.starts_with(ours) {
            return Err(failed(format!(
                "the host's architecture is {theirs}, and this binary is for {ours}: name one for {theirs} with --binary"
            )));
        }
        self.check_version(env!("CARGO_PKG_VERSION"))
    }

    /// Fails if the host has a later version, whose data this one cannot read.
    pub(super) fn check_version(&self, new: &str) -> Result<()> {
        let installed = self.get("version").rsplit(' ').next().unwrap_or_default();
        if numbers(installed) > numbers(new) {
            return Err(failed(format!(
                "the host has Starling {installed}, which cannot be downgraded to {new}: use that version or a later one"
            )));
        }
        Ok(())
    }
}

/// Returns the leading numbers of a version such as `6.1.0-18-amd64`.
fn numbers(version: &str) -> Vec<u32> {
    let parts = version.split(|c: char| !c.is_ascii_digit()).take(3);
    parts.map_while(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfit_hosts_are_refused_with_the_reason() {
        let fit = format!(
            "Welcome!\nsystem=Linux\nkernel=5.14.0-70.el9\narchitecture={}\nroot=yes\n",
            std::env::consts::ARCH
        );
        let check = |more: &str| {
            let facts = Facts(format!("{fit}{more}"));
            facts.check().and_then(|()| facts.check_own_binary())
        };
        check("version=starling 0.2.0").unwrap();
        check(concat!("version=starling ", env!("CARGO_PKG_VERSION"))).unwrap();
        for (fact, why) in [
            ("system=FreeBSD", "runs FreeBSD"),
            ("kernel=5.4.0", "needs Linux 5.14"),
            ("root=", "sudo without a password"),
            ("architecture=s390x", "--binary"),
            ("version=starling 0.100.0", "cannot be downgraded"),
        ] {
            let text = check(fact).unwrap_err().to_string();
            assert!(text.contains(why), "{text}");
        }
    }
}
