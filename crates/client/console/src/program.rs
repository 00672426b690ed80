//! Which binary this is, and the name that it was invoked as. `docker`, `docker-compose` and
//! `docker-machine` may be symlinks to it.

use std::ffi::OsStr;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// The binary's own name.
pub const STARLING: &str = "starling";
/// The name under which users and scripts know these commands.
pub const DOCKER: &str = "docker";
/// The name of the older, standalone Compose binary.
pub const COMPOSE: &str = "docker-compose";
/// The name of Docker's former tool for creating hosts.
pub const MACHINE: &str = "docker-machine";

/// The platform name that Starling's daemon reports. Other daemons have no dry runs.
pub const OUR_PLATFORM: &str = "Starling";

/// The versions of Docker's plugins whose commands and output are matched.
const COMPOSE_VERSION: &str = "5.5.1";
const BUILDX_VERSION: &str = "0.34.1";

static NAME: OnceLock<&'static str> = OnceLock::new();
static IS_CLIENT_ONLY: AtomicBool = AtomicBool::new(false);

/// Records that this binary lacks the daemon.
pub fn declare_client_only() {
    IS_CLIENT_ONLY.store(true, Ordering::Relaxed);
}

/// Whether this binary lacks the daemon.
pub fn is_client_only() -> bool {
    IS_CLIENT_ONLY.load(Ordering::Relaxed)
}

/// Determines the name from the first word of the command line, and stores it for the rest of the process.
pub fn called_as(first: Option<&OsStr>) -> &'static str {
    let name = of(first);
    NAME.get_or_init(|| name)
}

fn of(first: Option<&OsStr>) -> &'static str {
    let file = first.and_then(|first| Path::new(first).file_name());
    let known = [DOCKER, COMPOSE, MACHINE].into_iter();
    let mut known = known.filter(|name| file == Some(OsStr::new(name)));
    known.next().unwrap_or(STARLING)
}

/// The name for messages and help.
pub fn name() -> &'static str {
    NAME.get().copied().unwrap_or(STARLING)
}

/// Replaces `starling` in the commands of a text with the name that the binary was invoked as.
pub fn rename(text: &str) -> String {
    rename_to(text, name())
}

/// Like [`rename`], but with the given name.
pub fn rename_to(text: &str, name: &str) -> String {
    if name == STARLING {
        return text.to_owned();
    }
    if name == COMPOSE {
        return text.replace("starling compose", name);
    }
    if name == MACHINE {
        return text.replace("starling machine", name);
    }
    text.replace("starling ", &format!("{name} "))
}

/// Returns whether the binary stands in for Docker's client or for Compose.
pub fn is_docker() -> bool {
    matches!(name(), DOCKER | COMPOSE)
}

/// A program of Docker's whose version other tools compare with a minimum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// `docker`.
    Cli,
    /// `docker compose`.
    Compose,
    /// `docker buildx`.
    Buildx,
}

impl Part {
    /// The matched version under one of Docker's names, and otherwise Starling's own.
    pub fn version(self) -> &'static str {
        match self {
            _ if !is_docker() => env!("CARGO_PKG_VERSION"),
            Part::Cli => api_types::DOCKER_VERSION,
            Part::Compose => COMPOSE_VERSION,
            Part::Buildx => BUILDX_VERSION,
        }
    }
}

/// Returns the output of `--version` in the format that scripts parse.
pub fn docker_version(part: Part) -> String {
    let product = match (name(), part) {
        (name @ (COMPOSE | MACHINE), _) => name,
        (_, Part::Compose) => "Docker Compose",
        _ => "Docker",
    };
    format!("{product} version {}, build {STARLING}\n", part.version())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_known_by_their_last_part() {
        for (first, name) in [
            ("docker", DOCKER),
            ("/usr/bin/docker", DOCKER),
            ("./docker-compose", COMPOSE),
            ("bin/docker-machine", MACHINE),
            ("/opt/docker/starling", STARLING),
            ("starling-0.2", STARLING),
            ("", STARLING),
        ] {
            assert_eq!(of(Some(OsStr::new(first))), name, "{first}");
        }
        assert_eq!(of(None), STARLING);
    }
}
