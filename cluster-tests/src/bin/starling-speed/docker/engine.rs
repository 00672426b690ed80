//! What differs between the engines. Both run with their default settings and their own client.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use cluster_tests::hosts::Daemon;

use super::lab::run;

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
pub(super) enum Kind {
    Starling,
    Docker,
}

impl Kind {
    /// The order of the columns.
    pub(super) const BOTH: [Kind; 2] = [Kind::Starling, Kind::Docker];

    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Starling => "starling",
            Kind::Docker => "docker",
        }
    }

    pub(super) fn title(self) -> &'static str {
        match self {
            Kind::Starling => "Starling",
            Kind::Docker => "Docker",
        }
    }
}

pub(super) struct Engine {
    pub(super) kind: Kind,
    pub(super) version: String,
    pub(super) client: PathBuf,
    pub(super) daemon: Daemon,
}

impl Engine {
    /// `docker` is the directory of Docker's programs.
    pub(super) fn find(kind: Kind, docker: &Path) -> Result<Engine> {
        let (client, server, daemon) = match kind {
            Kind::Starling => {
                let daemon = Daemon::starling()?;
                let binary = daemon.binary()?.to_owned();
                (binary.clone(), binary, daemon)
            }
            Kind::Docker => {
                let docker = std::path::absolute(docker)?;
                (
                    docker.join("docker"),
                    docker.join("dockerd"),
                    Daemon::Docker(docker),
                )
            }
        };
        // Such as `Docker version 26.1.5+dfsg1, build 411e817`.
        let printed = run(Command::new(server).arg("--version"))?;
        let mut words = printed.split([' ', ',', '+']);
        let version = words.find(|word| word.starts_with(|first: char| first.is_ascii_digit()));
        let version = version.with_context(|| format!("no version in {printed:?}"))?;
        Ok(Engine {
            kind,
            version: version.to_owned(),
            client,
            daemon,
        })
    }
}

/// The kernel lacks this feature, which the engine needs for a part. That is not a failure of the engine.
#[derive(Debug)]
pub(super) struct KernelLacks(pub(super) &'static str);

impl fmt::Display for KernelLacks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the kernel lacks {}", self.0)
    }
}

impl std::error::Error for KernelLacks {}
