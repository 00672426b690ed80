//! Chooses the binary for a host, and uploads it.

use super::Facts;
use super::archive::Archives;
use crate::download::copy;
use crate::failed;
use crate::progress::Progress;
use crate::ssh::Login;
use clap::Args;
use client::{Error, Result};
use ring::digest::SHA256;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};

/// Where the binary arrives: on the file system of its final name, so that a rename installs it. Each upload
/// adds a random suffix, since an interrupted command may still be writing or installing its own.
const UPLOAD: &str = "/usr/bin/.starling.new";

/// The binary to install.
#[derive(Debug, Clone, Args)]
pub(crate) struct Binary {
    /// Starling binary to install, such as one for another architecture (default: this one, if it has the daemon)
    #[arg(long = "binary", value_name = "FILE")]
    path: Option<PathBuf>,
    /// Release archive to install, or a directory with one for each architecture; SHA256SUMS must be beside it
    #[arg(long, value_name = "PATH|URL", value_parser = Archives::parse, conflicts_with = "path")]
    pub(crate) archive: Option<Archives>,
}

impl Binary {
    fn name(&self) -> String {
        match (&self.path, &self.archive) {
            (Some(path), _) => path.display().to_string(),
            (_, Some(_)) => "the archive's program".into(),
            _ => "this program".into(),
        }
    }

    fn unreadable(&self) -> impl FnOnce(io::Error) -> Error + use<> {
        Error::file(format!("cannot read {}", self.name()))
    }

    fn open(&self, architecture: &str) -> Result<File> {
        let path = match (&self.path, &self.archive) {
            (Some(path), _) => path.as_path(),
            (_, Some(archives)) => return archives.binary(architecture),
            _ if console::program::is_client_only() => {
                return Err(Error::usage(
                    "this binary has only the client: add --archive with the directory or URL of a release's files",
                ));
            }
            _ => Path::new("/proc/self/exe"),
        };
        File::open(path).map_err(self.unreadable())
    }

    /// Fails if it is clear without an upload that the binary cannot be installed on the host.
    pub(crate) fn check(&self, facts: &Facts) -> Result<()> {
        facts.check()?;
        self.check_file(facts.get("architecture"))?;
        if self.path.is_none() && self.archive.is_none() {
            facts.check_own_binary()?;
        }
        Ok(())
    }

    /// Fails unless there is an executable to upload to a host of this architecture.
    pub(crate) fn check_file(&self, architecture: &str) -> Result<()> {
        let mut magic = Vec::new();
        let read = self.open(architecture)?.take(4).read_to_end(&mut magic);
        read.map_err(self.unreadable())?;
        if magic != b"\x7fELF" {
            return Err(Error::usage(format!(
                "--binary {} is not a Linux executable: name the file starling itself, or use --archive",
                self.name()
            )));
        }
        Ok(())
    }

    /// Uploads the binary unless the host has it, and returns its path there if it did.
    pub(super) async fn upload(
        &self,
        progress: &mut Progress<'_>,
        login: &Login,
        facts: &Facts,
    ) -> Result<Option<String>> {
        let mut file = self.open(facts.get("architecture"))?;
        let bytes = file.metadata().map_err(self.unreadable())?.len();
        if facts.get("bytes") == bytes.to_string() {
            let installed = login.run("sha256sum </usr/bin/starling").await?;
            let digest = copy(&file, io::sink(), &SHA256).map_err(self.unreadable())?;
            file.rewind().map_err(self.unreadable())?;
            if installed.contains(&digest) {
                progress.step("The host has this binary already.")?;
                return Ok(None);
            }
        }
        progress.step(&format!(
            "Uploading Starling ({})...",
            notation::units::human_size(bytes.cast_signed(), 3)
        ))?;
        let upload = format!("{UPLOAD}.{:x}", backoff::random());
        // An interrupted upload looks like the end of the file.
        let receive = format!(
            "f={upload}; umask 022; cat >$f && [ $(wc -c <$f) = {bytes} ] && chmod 755 $f && echo version=$($f --version) || {{ rm -f $f; exit 1; }}"
        );
        let checked = async {
            let uploaded = Facts(login.send(&receive, file).await?);
            match uploaded.get("version").strip_prefix("starling ") {
                Some(version) => facts.check_version(version),
                None => Err(failed(format!(
                    "{} is not a Starling binary for {}",
                    self.name(),
                    facts.get("architecture")
                ))),
            }
        };
        let checked: Result<()> = checked.await;
        if checked.is_err() {
            // If this fails too, a later installation deletes the file.
            let _ = login.run_as_root(&format!("rm -f {upload}")).await;
        }
        checked.map(|()| Some(upload))
    }
}
