//! Installs the binary and the package's units on a host, and starts its daemon.

mod facts;
mod options;

pub(crate) use facts::{Facts, PROBE};
pub(crate) use options::EngineOptions;

use crate::failed;
use crate::progress::Progress;
use crate::ssh::{Login, quote};
use crate::store::Machine;
use clap::Args;
use client::{Error, Result};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

/// Returns a name and the text of a file of the package.
macro_rules! packaged {
    ($name:literal) => {
        (
            $name,
            include_str!(concat!("../../../../../scripts/lib/package/", $name)),
        )
    };
}

const UNITS: [(&str, &str); 3] = [
    packaged!("starling.service"),
    packaged!("starling.socket"),
    packaged!("starling-docker.socket"),
];
const POSTINST: &str = packaged!("postinst").1;
const DOCKER_NAMES: &str = packaged!("docker-names").1;
const START: &str = include_str!("start.sh");
const INSTALL: &str = include_str!("install.sh");
/// Where the binary arrives: on the file system of its final name, so that a rename installs it. Each upload
/// adds a random suffix, since an interrupted command may still be writing or installing its own.
const UPLOAD: &str = "/usr/bin/.starling.new";

/// The binary to install.
#[derive(Debug, Clone, Args)]
pub(crate) struct Binary {
    /// Starling binary to install, such as one for another architecture (default: this one)
    #[arg(long = "binary", value_name = "FILE")]
    path: Option<PathBuf>,
}

impl Binary {
    fn path(&self) -> &Path {
        self.path.as_deref().unwrap_or(Path::new("/proc/self/exe"))
    }

    fn unreadable(&self) -> impl FnOnce(io::Error) -> Error + use<> {
        Error::file(format!("cannot read {}", self.path().display()))
    }

    /// Fails if it is clear without an upload that the binary cannot be installed on the host.
    pub(crate) fn check(&self, facts: &Facts) -> Result<()> {
        facts.check()?;
        if self.path.is_none() {
            return facts.check_own_binary();
        }
        self.check_file()
    }

    /// Fails unless it is an executable.
    pub(crate) fn check_file(&self) -> Result<()> {
        let mut magic = Vec::new();
        let read = File::open(self.path()).and_then(|file| file.take(4).read_to_end(&mut magic));
        read.map_err(self.unreadable())?;
        if magic != b"\x7fELF" {
            return Err(Error::usage(format!(
                "--binary {} is not a Linux executable: name the file starling itself",
                self.path().display()
            )));
        }
        Ok(())
    }

    fn digest(&self) -> io::Result<String> {
        let mut file = BufReader::new(File::open(self.path())?);
        let mut hash = ring::digest::Context::new(&ring::digest::SHA256);
        while let chunk @ [_, ..] = file.fill_buf()? {
            hash.update(chunk);
            let length = chunk.len();
            file.consume(length);
        }
        Ok(notation::text::hex(hash.finish().as_ref()))
    }

    /// Uploads the binary unless the host has it, and returns its path there if it did.
    async fn upload(
        &self,
        progress: &mut Progress<'_>,
        login: &Login,
        facts: &Facts,
    ) -> Result<Option<String>> {
        let file = File::open(self.path()).map_err(self.unreadable())?;
        let bytes = file.metadata().map_err(self.unreadable())?.len();
        if facts.get("bytes") == bytes.to_string() {
            let installed = login.run("sha256sum </usr/bin/starling").await?;
            if installed.contains(&self.digest().map_err(self.unreadable())?) {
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
                    self.path().display(),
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

/// Brings the host to this binary and the machine's options, and returns whether that needed a restart of the daemon.
/// Containers keep running. An empty `hostname` keeps the host's name.
pub(crate) async fn install(
    progress: &mut Progress<'_>,
    machine: &Machine,
    facts: &Facts,
    binary: &Binary,
    hostname: &str,
) -> Result<bool> {
    let login = machine.login()?;
    let upload = binary.upload(progress, login, facts).await?;
    if !hostname.is_empty() {
        progress.step(&format!("Setting the hostname to {hostname}..."))?;
    }
    progress.step("Installing and starting the daemon...")?;
    let variables = [
        ("upload", upload.as_deref().unwrap_or_default()),
        ("hostname", hostname),
        ("user", &login.user),
        ("flags", &machine.engine.flags()),
        ("launcher_text", &machine.engine.launcher()),
        ("docker_names_text", DOCKER_NAMES),
    ];
    let said = Facts(login.run_as_root(&script(&variables)).await?);
    if !facts.has("systemd") {
        let docker = if facts.has("dockerd") {
            ""
        } else {
            " -H unix:///run/docker.sock"
        };
        progress.warn(&format!("the host has no systemd, so nothing restarts the daemon after a crash or a reboot: have its init system run 'sh /etc/starling/machine.sh -H unix:///run/starling.sock{docker}'"));
    }
    Ok(said.has("restarted"))
}

fn script(variables: &[(&str, &str)]) -> String {
    let variables = variables
        .iter()
        .map(|(name, value)| format!("{name}={}\n", quote(value)));
    let units = UNITS
        .map(|(name, text)| format!("put 644 /usr/lib/systemd/system/{name} {}\n", quote(text)));
    let (variables, units, postinst) = (
        variables.collect::<String>(),
        units.concat(),
        quote(POSTINST),
    );
    format!(
        "{variables}put_units() {{\n{units}}}\npostinst() {{ sh -c {postinst} postinst \"$@\" 9>&-; }}\n{START}{INSTALL}"
    )
}

/// The script that reboots a host in order.
pub(crate) fn reboot_script() -> String {
    format!("{START}reboot_host")
}

/// Starts the daemon unless it is running.
pub(crate) async fn start_daemon(login: &Login) -> Result<()> {
    login.run_as_root(&format!("{START}start_daemon")).await?;
    Ok(())
}
