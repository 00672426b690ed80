//! Takes the daemon's binary from the archives that `scripts/package` makes.

use crate::download::{Source, copy, listed_checksum, receive};
use crate::failed;
use client::{Error, Result};
use flate2::read::GzDecoder;
use ring::digest::SHA256;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IsTerminal, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex};

const CHECKSUMS: &str = "SHA256SUMS";
const BINARY: &str = "usr/bin/starling";
/// The limit of an archive, packed or unpacked, in MiB. Even a debug build takes only half of it.
const MAX_ARCHIVE_MIB: u64 = if cfg!(test) { 2 } else { 512 };
/// The limit of the list of checksums in MiB: thousands of lines.
const MAX_CHECKSUMS_MIB: u64 = 1;
/// The architectures of releases, as `uname -m` names them and as an ELF header numbers them.
const ARCHITECTURES: [(&str, u16); 2] = [("x86_64", 62), ("aarch64", 183)];

/// The files of a release.
#[derive(Debug, Clone)]
pub(crate) struct Archives {
    /// A path or a URL.
    directory: String,
    /// The archive, if the user chose it.
    name: Option<String>,
    /// The checked binaries by architecture. The files have no names, so an interrupted command leaves nothing behind.
    unpacked: Arc<Mutex<BTreeMap<String, File>>>,
}

impl Archives {
    pub(super) fn parse(text: &str) -> Result<Archives> {
        let (directory, name) = match text.rsplit_once('/').unwrap_or((".", text)) {
            (_, "") if text.is_empty() => return Err(Error::usage("write a path or a URL")),
            (directory, name) if name.ends_with(".tar.gz") => (directory, Some(name.into())),
            _ => (text.trim_end_matches('/'), None),
        };
        Source::parse(&format!("{directory}/"))?;
        Ok(Archives {
            directory: directory.into(),
            name,
            unpacked: Arc::default(),
        })
    }

    /// Returns the binary for a host. Each archive is fetched once.
    pub(super) fn binary(&self, architecture: &str) -> Result<File> {
        let mut unpacked = isolation::lock(&self.unpacked);
        if !unpacked.contains_key(architecture) {
            unpacked.insert(architecture.into(), self.fetch(architecture)?);
        }
        let mut file = unpacked[architecture].try_clone()?;
        file.rewind()?;
        Ok(file)
    }

    fn fetch(&self, architecture: &str) -> Result<File> {
        let Some((_, number)) = ARCHITECTURES.iter().find(|it| it.0 == architecture) else {
            return Err(failed(format!(
                "releases have no archive for the host's architecture {architecture:?}: build Starling for it, and use --binary"
            )));
        };
        let version = env!("CARGO_PKG_VERSION");
        let usual = format!("starling-{version}-linux-{architecture}.tar.gz");
        let name = self.name.as_ref().unwrap_or(&usual);
        let binary = unpack(self.verified(name)?).map_err(|err| {
            failed(format!(
                "cannot unpack {name}: {err}; the host needs an archive such as {usual}"
            ))
        })?;
        let mut header = [0; 20];
        let is_elf = binary.read_exact_at(&mut header, 0).is_ok() && header.starts_with(b"\x7fELF");
        if !is_elf || !header.ends_with(&number.to_le_bytes()) {
            return Err(failed(format!(
                "{name} is not for the host's architecture {architecture}: the host needs an archive such as {usual}"
            )));
        }
        Ok(binary)
    }

    /// Returns a private copy of an archive, which cannot change after its check.
    fn verified(&self, name: &str) -> Result<File> {
        let mut list = Vec::new();
        self.read(CHECKSUMS, MAX_CHECKSUMS_MIB, &mut list)?;
        let Some(expected) = listed_checksum(&String::from_utf8_lossy(&list), name) else {
            return Err(failed(format!(
                "{}/{CHECKSUMS} does not list {name}: pass one of its archives to --archive",
                self.directory
            )));
        };
        let mut archive =
            tempfile::tempfile().map_err(Error::file("cannot create a temporary file"))?;
        if self.read(name, MAX_ARCHIVE_MIB, &mut archive)? != expected {
            return Err(failed(format!(
                "{name} does not match its checksum in {CHECKSUMS}: get both files from the release again"
            )));
        }
        archive.rewind()?;
        Ok(archive)
    }

    /// Copies a file of the release, and returns its checksum.
    fn read(&self, name: &str, max_mib: u64, to: impl Write) -> Result<String> {
        let place = format!("{}/{name}", self.directory);
        let read = |from: &mut dyn Read| limited(from, max_mib, |from| copy(from, to, &SHA256));
        let sum = match Source::parse(&place)? {
            Source::File(path) => File::open(path).and_then(|mut file| read(&mut file)),
            Source::Url(url) => {
                receive(&url, name != CHECKSUMS && io::stderr().is_terminal(), read)
            }
        };
        sum.map_err(|err| {
            failed(format!("cannot read {place}: {err}; --archive needs a release's archive with {CHECKSUMS} beside it"))
        })
    }
}

/// Fails if `read` takes more than `max_mib` from the stream.
fn limited<T>(
    from: impl Read,
    max_mib: u64,
    read: impl FnOnce(&mut dyn Read) -> io::Result<T>,
) -> io::Result<T> {
    let mut from = from.take((max_mib << 20) + 1);
    let read = read(&mut from);
    match from.limit() {
        0 => Err(io::Error::other(format!("it exceeds {max_mib} MiB"))),
        _ => read,
    }
}

fn unpack(archive: File) -> io::Result<File> {
    limited(GzDecoder::new(archive), MAX_ARCHIVE_MIB, |tar| {
        for entry in tar::Archive::new(tar).entries()? {
            let mut entry = entry?;
            if entry.header().entry_type().is_file() && entry.path()?.ends_with(BINARY) {
                let mut binary = tempfile::tempfile()?;
                if io::copy(&mut entry, &mut binary)? < entry.size() {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                return Ok(binary);
            }
        }
        Err(io::Error::other(format!("it has no {BINARY}")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::{Compression, write::GzEncoder};
    use std::fs;

    fn program(machine: u8) -> Vec<u8> {
        [b"\x7fELF", &[0; 14][..], &[machine, 0]].concat()
    }

    fn packed(path: &str, content: &[u8]) -> Vec<u8> {
        let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, format!("top/{path}"), content)
            .unwrap();
        tar.into_inner().unwrap().finish().unwrap()
    }

    fn row(name: &str, archive: &[u8]) -> String {
        format!("{}  {name}\n", copy(archive, io::sink(), &SHA256).unwrap())
    }

    fn binary(archives: &Archives, architecture: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        archives.binary(architecture)?.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    #[test]
    fn each_architecture_gets_its_archive_which_is_read_once() {
        let (directory, version) = (tempfile::tempdir().unwrap(), env!("CARGO_PKG_VERSION"));
        let hosts = [("x86_64", program(62)), ("aarch64", program(183))];
        let rows = hosts.each_ref().map(|(architecture, program)| {
            let name = format!("starling-{version}-linux-{architecture}.tar.gz");
            let archive = packed(BINARY, program);
            fs::write(directory.path().join(&name), &archive).unwrap();
            row(&name, &archive)
        });
        let archives = Archives::parse(directory.path().to_str().unwrap()).unwrap();
        for list in [rows.concat(), String::new()] {
            fs::write(directory.path().join(CHECKSUMS), list).unwrap();
            for (architecture, program) in &hosts {
                assert_eq!(binary(&archives, architecture).unwrap(), *program);
            }
        }
        let refusal = binary(&archives, "s390x").unwrap_err().to_string();
        assert!(refusal.contains("use --binary"), "{refusal}");
    }

    #[test]
    fn a_download_needs_the_right_checksum_architecture_and_size() {
        let (url, files) = crate::download::server::start();
        let archives = Archives::parse(&format!("{url}/a.tar.gz")).unwrap();
        let serve = |path, body: &[u8]| files.lock().unwrap().insert(path, body.into());
        let refused = |why: &str| {
            let refusal = binary(&archives, "x86_64").unwrap_err().to_string();
            assert!(refusal.contains(why), "{refusal}");
        };
        let (good, large) = (packed(BINARY, &program(62)), vec![0; 3 << 20]);
        serve("/a.tar.gz", &good);
        refused("SHA256SUMS: curl failed");
        for (list, why) in [
            (row("b.tar.gz", &good).as_bytes(), "does not list a.tar.gz"),
            (row("a.tar.gz", b"other").as_bytes(), "does not match"),
            (&large, "SHA256SUMS: it exceeds 1 MiB"),
        ] {
            serve("/SHA256SUMS", list);
            refused(why);
        }
        let publish = |archive: &[u8]| {
            serve("/SHA256SUMS", row("a.tar.gz", archive).as_bytes());
            serve("/a.tar.gz", archive);
        };
        for (archive, why) in [
            (packed(BINARY, &program(183)), "architecture x86_64"),
            (packed("starling", &program(62)), "has no usr/bin/starling"),
            (packed(BINARY, &large), "unpack a.tar.gz: it exceeds 2 MiB"),
            (large, "/a.tar.gz: it exceeds 2 MiB"),
        ] {
            publish(&archive);
            refused(why);
        }
        publish(&good);
        assert_eq!(binary(&archives, "x86_64").unwrap(), program(62));
    }
}
