//! Docker's default AppArmor profile. Containers run under it if the host has AppArmor and `apparmor_parser`. It is
//! loaded when the first container needs it, and again if it has been unloaded.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Docker's profile name. If dockerd has already loaded its own profile, that one is used.
pub(super) const DEFAULT_PROFILE: &str = "docker-default";
/// `Y` while the module is active.
const ENABLED: &str = "sys/module/apparmor/parameters/enabled";
/// One line for each profile: `name (mode)`.
const LOADED: &str = "sys/kernel/security/apparmor/profiles";
const PARSERS: [&str; 2] = ["usr/sbin/apparmor_parser", "sbin/apparmor_parser"];
/// The directory of the definitions that profiles include.
const DEFINITIONS: &str = "etc/apparmor.d";
/// Exists while SELinux is enabled.
const SELINUX: &str = "sys/fs/selinux/enforce";

/// A host's AppArmor module.
pub(crate) struct AppArmor {
    root: PathBuf,
}

/// The confinement of a container that has no profile of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Default {
    Profile,
    /// The module is not active.
    NoModule,
    /// The profiles cannot be listed, because `securityfs` is not mounted.
    NoProfiles,
    /// Docker's profile is not loaded, and there is no parser to load it.
    NoParser,
}

/// What confines containers on this host besides namespaces and capabilities.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confinement {
    /// The security options as Docker's `info` lists them, such as `name=apparmor`.
    pub options: Vec<String>,
    /// Warnings about what this host lacks.
    pub warnings: Vec<String>,
}

impl Confinement {
    /// Inspects the host's current state.
    pub fn of_host() -> Confinement {
        AppArmor::new().confinement()
    }

    /// Whether a container that starts now can get an AppArmor profile.
    pub fn has_apparmor() -> bool {
        AppArmor::new().is_active()
    }
}

impl AppArmor {
    fn confinement(&self) -> Confinement {
        let missing = match self.default() {
            Default::Profile => None,
            Default::NoModule => Some("it is not active on this host"),
            Default::NoProfiles => Some("securityfs is not mounted on /sys/kernel/security"),
            Default::NoParser => Some("this host has no apparmor_parser (package apparmor)"),
        };
        let apparmor = missing.is_none().then_some("name=apparmor");
        let others = ["name=seccomp,profile=builtin", "name=cgroupns"];
        let warning = |why| format!("WARNING: containers run without an AppArmor profile: {why}");
        let unlabelled = self.root.join(SELINUX).exists().then(|| {
            "WARNING: this host has SELinux, but containers get no SELinux labels".to_owned()
        });
        Confinement {
            options: apparmor
                .into_iter()
                .chain(others)
                .map(str::to_owned)
                .collect(),
            warnings: missing.map(warning).into_iter().chain(unlabelled).collect(),
        }
    }

    /// This host's module.
    pub(crate) fn new() -> AppArmor {
        AppArmor::at(Path::new("/"))
    }

    /// The module of the host with this root directory.
    pub(super) fn at(root: &Path) -> AppArmor {
        AppArmor { root: root.into() }
    }

    pub(crate) fn is_active(&self) -> bool {
        std::fs::read(self.root.join(ENABLED)).is_ok_and(|text| text.starts_with(b"Y"))
    }

    pub(crate) fn default(&self) -> Default {
        if !self.is_active() {
            return Default::NoModule;
        }
        match self.is_loaded() {
            Err(_) => Default::NoProfiles,
            Ok(false) if self.parser().is_none() => Default::NoParser,
            Ok(_) => Default::Profile,
        }
    }

    /// Loads the profile if it is missing. The error is a message for the user.
    pub(super) fn ensure_loaded(&self) -> Result<(), String> {
        if self.is_loaded().is_ok_and(|loaded| loaded) {
            return Ok(());
        }
        self.load().map_err(|error| {
            format!(
                "AppArmor is active on this host, but its profile {DEFAULT_PROFILE} cannot be loaded: {error}"
            )
        })
    }

    fn is_loaded(&self) -> io::Result<bool> {
        let profiles = std::fs::read_to_string(self.root.join(LOADED))?;
        let name = |line: &str| {
            line.rsplit_once(" (")
                .map(|(name, _)| name == DEFAULT_PROFILE)
        };
        Ok(profiles.lines().any(|line| name(line) == Some(true)))
    }

    fn parser(&self) -> Option<PathBuf> {
        let all = PARSERS.iter().map(|path| self.root.join(path));
        all.into_iter().find(|path| path.exists())
    }

    fn load(&self) -> io::Result<()> {
        let parser = self.parser().ok_or(io::ErrorKind::NotFound)?;
        // Replace a profile of the same name, and skip the cache, whose directory may be read-only.
        let mut child = Command::new(parser)
            .args(["--replace", "--skip-cache"])
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;
        let own = std::fs::read_to_string("/proc/self/attr/current").unwrap_or_default();
        if let Some(mut input) = child.stdin.take() {
            // If the parser stops reading early, it prints the reason.
            let _ = input.write_all(self.text(&own).as_bytes());
        }
        let done = child.wait_with_output()?;
        if !done.status.success() {
            let stderr = String::from_utf8_lossy(&done.stderr);
            return Err(io::Error::other(stderr.trim().to_owned()));
        }
        Ok(())
    }

    /// Generates the profile, using the definitions that this host has. `own` is the supervisor's profile.
    fn text(&self, own: &str) -> String {
        let has = |name: &str| self.root.join(DEFINITIONS).join(name).exists();
        let own = own.trim_end_matches(['\n', '\0']);
        let own = match own.rsplit_once(" (") {
            Some((name, _mode)) => name,
            None if own.is_empty() => "unconfined",
            None => own,
        };
        let mut text = String::new();
        // From ABI 4.0 on, network rules do not cover Unix sockets.
        if has("abi/3.0") {
            text += "abi <abi/3.0>,\n";
        }
        text += match has("tunables/global") {
            true => "include <tunables/global>\n",
            false => "@{PROC}=/proc/\n",
        };
        let flags = "attach_disconnected,mediate_deleted";
        let _ = writeln!(text, "profile {DEFAULT_PROFILE} flags=({flags}) {{");
        if has("abstractions/base") {
            text += "  include <abstractions/base>\n";
        }
        // Capabilities, mounts and seccomp confine a container. This profile is a second line of defence.
        text +=
            "  capability,\n  file,\n  network,\n  deny network alg,\n  umount,\n  deny mount,\n";
        // The supervisor and other host processes stop containers. Processes in a container may signal each other.
        for peer in BTreeSet::from(["unconfined", own]) {
            let _ = writeln!(text, "  signal (receive) peer=\"{peer}\",");
        }
        // With `apparmor_restrict_unprivileged_unconfined`, kernels that check CAP_MAC_OVERRIDE at exec stack
        // the profile.
        for stacked in ["", "//&unconfined"] {
            let peer = format!("peer=\"{DEFAULT_PROFILE}{stacked}\"");
            let _ = writeln!(text, "  signal (send, receive) {peer},");
            let _ = writeln!(text, "  ptrace (trace, tracedby, read, readby) {peer},");
        }
        // In /proc and /sys, a container may write only the files of its processes, shared memory and cgroups.
        text += "  deny @{PROC}/[^1-9s]** w,\n";
        for rule in all_but("@{PROC}/", "sys/", 1).chain(all_but("@{PROC}/sys/", "kernel/shm", 0)) {
            let _ = writeln!(text, "  deny {rule} w,");
        }
        for rule in all_but("/sys/", "fs/cgroup", 0) {
            let _ = writeln!(text, "  deny {rule} wkl,");
        }
        for whole in [
            "@{PROC}/kcore",
            "@{PROC}/sysrq-trigger",
            "/sys/firmware/**",
            "/sys/devices/virtual/powercap/**",
            "/sys/kernel/security/**",
        ] {
            let _ = writeln!(text, "  deny {whole} rwkl,");
        }
        text + "}\n"
    }
}

/// Patterns that match all paths below `directory` except those that start with `name`, whose first `known` letters
/// are taken as given. AppArmor patterns have no negation.
fn all_but<'a>(
    directory: &'a str,
    name: &'a str,
    known: usize,
) -> impl Iterator<Item = String> + 'a {
    let letters = name.char_indices().skip(known);
    letters.map(move |(at, letter)| format!("{directory}{}[^{letter}]**", &name[..at]))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A fake host whose parser records its arguments and marks the profile as loaded.
    pub(in super::super) fn host(loaded: &str) -> (tempfile::TempDir, AppArmor) {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let write = |name: &str, text: &str| {
            let path = root.join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        write(ENABLED, "Y\n");
        write(LOADED, loaded);
        write("etc/apparmor.d/tunables/global", "");
        let script = format!(
            "#!/bin/sh\nread -r first\necho \"$* $first\" >>{0}/asked\ncat >/dev/null\n\
             [ ! -e {0}/broken ] || {{ echo no such thing >&2; exit 1; }}\n\
             echo 'docker-default (enforce)' >>{0}/{LOADED}\n",
            root.display()
        );
        write(PARSERS[0], &script);
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        std::fs::set_permissions(root.join(PARSERS[0]), mode).unwrap();
        let module = AppArmor::at(root);
        (directory, module)
    }

    #[test]
    fn a_missing_profile_is_loaded() {
        let (directory, module) = host("man (enforce)\ndocker-default//inner (enforce)\n");
        assert_eq!(module.default(), Default::Profile);
        for _ in 0..2 {
            module.ensure_loaded().unwrap();
        }
        let asked = std::fs::read_to_string(directory.path().join("asked")).unwrap();
        assert_eq!(asked, "--replace --skip-cache include <tunables/global>\n");
        // The profile was unloaded and can no longer be loaded.
        std::fs::write(directory.path().join(LOADED), "").unwrap();
        std::fs::write(directory.path().join("broken"), "").unwrap();
        let error = module.ensure_loaded().unwrap_err();
        assert!(
            error.ends_with("cannot be loaded: no such thing"),
            "{error}"
        );
    }

    #[test]
    fn a_host_with_selinux_gets_a_warning() {
        let (directory, module) = host("");
        assert!(module.confinement().warnings.is_empty());
        let file = directory.path().join(SELINUX);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, "1").unwrap();
        let warnings = module.confinement().warnings;
        assert!(warnings[0].contains("no SELinux labels"), "{warnings:?}");
    }

    #[test]
    fn hosts_without_apparmor() {
        let (directory, module) = host("");
        std::fs::remove_file(directory.path().join(PARSERS[0])).unwrap();
        assert_eq!(module.default(), Default::NoParser);
        let confinement = module.confinement();
        assert_eq!(
            confinement.options,
            ["name=seccomp,profile=builtin", "name=cgroupns"]
        );
        assert!(
            confinement.warnings[0].contains("no apparmor_parser"),
            "{confinement:?}"
        );
        std::fs::write(directory.path().join(LOADED), "docker-default (enforce)\n").unwrap();
        assert_eq!(module.default(), Default::Profile);
        assert_eq!(module.confinement().options[0], "name=apparmor");
        std::fs::remove_file(directory.path().join(LOADED)).unwrap();
        assert_eq!(module.default(), Default::NoProfiles);
        std::fs::write(directory.path().join(ENABLED), "N\n").unwrap();
        assert_eq!(module.default(), Default::NoModule);
    }

    #[test]
    fn rules_for_all_but_one_name() {
        let rules: Vec<String> = all_but("/sys/", "fs/c", 0).collect();
        assert_eq!(
            rules,
            [
                "/sys/[^f]**",
                "/sys/f[^s]**",
                "/sys/fs[^/]**",
                "/sys/fs/[^c]**"
            ]
        );
    }

    #[test]
    fn the_text_of_the_profile() {
        let (_directory, module) = host("");
        let text = module.text("starling (complain)\n");
        for line in [
            "include <tunables/global>",
            "profile docker-default flags=(attach_disconnected,mediate_deleted) {",
            "  deny mount,",
            "  signal (receive) peer=\"starling\",",
            "  signal (receive) peer=\"unconfined\",",
            "  signal (send, receive) peer=\"docker-default\",",
            "  signal (send, receive) peer=\"docker-default//&unconfined\",",
            "  ptrace (trace, tracedby, read, readby) peer=\"docker-default//&unconfined\",",
            "  deny @{PROC}/sys/[^k]** w,",
            "  deny @{PROC}/kcore rwkl,",
        ] {
            assert!(
                text.lines().any(|found| found == line),
                "{line} is not in\n{text}"
            );
        }
        assert!(!text.contains("abi <"), "{text}");
        assert_eq!(
            module
                .text("unconfined\n")
                .matches("peer=\"unconfined\"")
                .count(),
            1
        );
    }

    /// If the real parser is installed, it must accept the profile. Nothing is loaded.
    #[test]
    fn apparmor_parser_accepts_the_profile() {
        let module = AppArmor::new();
        let Some(parser) = module.parser() else {
            test_support::not_checked("apparmor-parser", "this host has no apparmor_parser");
            return;
        };
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), module.text("unconfined")).unwrap();
        let mut command = Command::new(parser);
        command
            .args(["--skip-kernel-load", "--skip-cache"])
            .arg(file.path());
        let done = command.output().unwrap();
        assert!(done.status.success(), "{done:?}");
    }
}
