//! What a host has, and whether Starling can be installed on it.

use crate::failed;
use crate::ssh::excerpt;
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
        // Clients reach the daemon through the output of an SSH command, which must have nothing else.
        if let Some((before, _)) = self.0.split_once("system=")
            && !before.is_empty()
        {
            return Err(failed(format!(
                "the SSH user's shell prints {:?} before each command, which breaks connections to the daemon: make its profile, such as ~/.bashrc, print only in interactive shells",
                excerpt(before)
            )));
        }
        let (system, kernel) = (self.get("system"), self.get("kernel"));
        if system != "Linux" || numbers(kernel) < numbers(OLDEST_KERNEL) {
            return Err(failed(format!(
                "the host runs {system} {kernel}, and Starling needs Linux {OLDEST_KERNEL} or later"
            )));
        }
        if !self.has("root") {
            return Err(failed(format!(
                "the SSH user cannot become root ({}): allow sudo without a password and without a terminal (NOPASSWD and !requiretty in sudoers), or use --generic-ssh-user root",
                excerpt(self.get("sudo"))
            )));
        }
        if self.has("read_only") {
            return Err(failed(format!(
                "the host's {} is read-only, and Starling is installed there: make it writable, or use another system",
                self.get("read_only")
            )));
        }
        Ok(())
    }

    /// Fails if the host cannot run this binary.
    pub(super) fn check_own_binary(&self) -> Result<()> {
        let (ours, theirs) = (std::env::consts::ARCH, self.get("architecture"));
        if !theirs.starts_with(ours) {
            return Err(failed(format!(
                "the host's architecture is {theirs}, and this binary is for {ours}: name one for {theirs} with --archive or --binary"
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
            "system=Linux\nkernel=5.14.0-70.el9\narchitecture={}\nroot=yes\n",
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
            ("read_only=/usr/bin", "/usr/bin is read-only"),
            ("architecture=s390x", "--binary"),
            ("version=starling 0.100.0", "cannot be downgraded"),
        ] {
            let text = check(fact).unwrap_err().to_string();
            assert!(text.contains(why), "{text}");
        }
    }

    #[test]
    fn the_probe_reports_a_profile_that_prints_and_the_error_of_sudo() {
        let uname = "uname() { [ $1 = -s ] && echo Linux || echo 6.1; }";
        let refusal = |profile: &str| {
            let script = format!("id() {{ echo ops; }}\n{uname}\n{profile}\n{PROBE}");
            let mut shell = std::process::Command::new("sh");
            let output = shell.args(["-c", &script]).output().unwrap();
            let facts = Facts(String::from_utf8(output.stdout).unwrap());
            facts.check().err().map(|error| error.to_string())
        };
        assert_eq!(refusal("sudo() { echo a warning >&2; }"), None);
        for (profile, why) in [
            ("sudo() { :; }; echo Hello", "prints \"Hello\""),
            ("sudo() { :; }; printf x", "prints \"x\""),
            (
                "sudo() { echo 'sudo: sorry, you must have a tty' >&2; return 1; }",
                "(sudo: sorry, you must have a tty)",
            ),
        ] {
            let text = refusal(profile).unwrap();
            assert!(text.contains(why), "{text}");
        }
    }
}
