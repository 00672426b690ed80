//! Cloud images, and their cache. A disk's base must never change, so a user's file is copied too.

use super::{lock_directory, require, run};
use crate::download::{Source, copy, curl, listed_checksum, receive};
use crate::failed;
use crate::progress::Progress;
use crate::store::Store;
use client::{Error, Result};
use ring::digest::{Algorithm, SHA256, SHA512};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

pub(super) const DEFAULT_IMAGE: &str =
    "https://cloud.debian.org/images/cloud/bookworm/latest/debian-12-genericcloud-amd64.qcow2";
/// The directory in the store. No machine can have this name.
const CACHE: &str = ".images";
/// The lists of checksums that Debian and Ubuntu publish beside their images.
static CHECKSUMS: [(&str, &Algorithm); 2] = [("SHA512SUMS", &SHA512), ("SHA256SUMS", &SHA256)];
const MIB: u64 = 1 << 20;

impl Source {
    /// Checks what can be checked without a download.
    pub(super) fn check(&self, disk_size: u32) -> Result<()> {
        match self {
            Source::File(path) => format(path, disk_size)
                .map(drop)
                .map_err(|why| failed(format!("--qemu-image {}: {why}", path.display()))),
            Source::Url(_) => require("curl", "curl"),
        }
    }

    /// Returns the image's file in the cache.
    pub(super) fn fetch(&self, progress: &mut Progress<'_>, store: &Store) -> Result<PathBuf> {
        let cache = store.root.join(CACHE);
        progress.step("Preparing the image...")?;
        let _lock = lock_directory(&cache)?;
        let cannot = || {
            Error::file(match self {
                Source::File(path) => format!("cannot copy {}", path.display()),
                Source::Url(url) => format!("cannot download {url}"),
            })
        };
        let key = match self {
            Source::File(path) => File::open(path).and_then(|file| copy(file, io::sink(), &SHA256)),
            Source::Url(url) => copy(url.as_bytes(), io::sink(), &SHA256),
        };
        let cached = cache.join(key.map_err(cannot())?);
        if cached.exists() {
            return Ok(cached);
        }
        let new = disk::replace(&cached, disk::PRIVATE);
        let written = match self {
            Source::File(path) => {
                new.write_with(|file| io::copy(&mut File::open(path)?, file).map(drop))
            }
            Source::Url(url) => {
                progress.step(&format!("Downloading {url}..."))?;
                let (checksum, shows) = (checksum(url)?, progress.console.stderr_is_terminal);
                new.write_with(|file| download(url, checksum, file, shows))
            }
        };
        written.map_err(cannot())?;
        Ok(cached)
    }
}

/// Returns the checksum that is published beside the image.
fn checksum(url: &str) -> Result<(&'static Algorithm, String)> {
    let (directory, name) = url.rsplit_once('/').unwrap_or_default();
    let mut reasons = String::new();
    for (list, algorithm) in CHECKSUMS {
        let why = match run(&mut curl(&format!("{directory}/{list}"), false)) {
            Ok(text) => match listed_checksum(&text, name) {
                Some(sum) => return Ok((algorithm, sum)),
                None => "it does not list the image".to_owned(),
            },
            Err(err) => err.to_string(),
        };
        reasons += &format!("\n{list}: {why}");
    }
    Err(failed(format!(
        "cannot get the checksum of {url}: if none is published, download the image yourself, and pass the file to --qemu-image{reasons}"
    )))
}

fn download(
    url: &str,
    (algorithm, expected): (&'static Algorithm, String),
    file: &mut File,
    shows_progress: bool,
) -> io::Result<()> {
    if receive(url, shows_progress, |data| copy(data, file, algorithm))? != expected {
        return Err(io::Error::other("it does not match its published checksum"));
    }
    Ok(())
}

/// Returns QEMU's name of the image's format, or why it cannot be the base of a disk of this many MiB.
pub(super) fn format(path: &Path, disk_size: u32) -> std::result::Result<&'static str, String> {
    let mut sector = Vec::new();
    let length = File::open(path).and_then(|file| {
        (&file).take(512).read_to_end(&mut sector)?;
        Ok(file.metadata()?.len())
    });
    let length = length.map_err(|err| err.to_string())?;
    let number = |at: usize| (sector[at..at + 8].iter()).fold(0, |n, it| n << 8 | u64::from(*it));
    let (format, size) = match sector.get(510..) {
        Some([_, _]) if sector.starts_with(b"QFI\xfb") => match number(8) {
            0 => ("qcow2", number(24)),
            _ => return Err("it has a backing file: merge them with 'qemu-img convert'".into()),
        },
        Some([0x55, 0xaa]) => ("raw", length),
        _ => return Err("it is not a bootable disk in qcow2 or raw format: unpack it, or use 'qemu-img convert'".into()),
    };
    match size.div_ceil(MIB) {
        needed if needed > disk_size.into() => {
            Err(format!("it needs a --qemu-disk-size of {needed} or more"))
        }
        _ => Ok(format),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::progress::Patience;
    use console::Console;
    use std::fs;

    fn fetch(store: &Store, source: &str) -> Result<PathBuf> {
        let console = &mut Console::new(io::sink(), io::sink());
        let progress = &mut Progress::new(console, "m1", Patience::ONE_MINUTE);
        Source::parse(source)?.fetch(progress, store)
    }

    #[test]
    fn a_download_is_verified_and_made_once() {
        let (address, files) = crate::download::server::start();
        let url = format!("{address}/a.img");
        let serve = |path, body: &str| files.lock().unwrap().insert(path, body.into());
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(Some(directory.path().into())).unwrap();
        let refusal = || fetch(&store, &url).unwrap_err().to_string();

        serve("/a.img", "ab");
        assert!(refusal().contains("cannot get the checksum"));
        let sum = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        serve("/SHA256SUMS", &format!("00  b.img\n{sum} *a.img\n"));
        assert!(refusal().contains("does not match"));
        assert_eq!(fs::read_dir(store.root.join(CACHE)).unwrap().count(), 0);
        serve("/a.img", "abc");
        let cached = fetch(&store, &url).unwrap();
        files.lock().unwrap().clear();
        assert_eq!(fetch(&store, &url).unwrap(), cached);
        assert_eq!(fs::read(cached).unwrap(), b"abc");
    }

    #[test]
    fn a_changed_file_does_not_change_its_earlier_copy() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(Some(directory.path().into())).unwrap();
        let path = directory.path().join("image");
        let copies = ["old", "new"].map(|text| {
            fs::write(&path, text).unwrap();
            fetch(&store, path.to_str().unwrap()).unwrap()
        });
        let texts = copies.map(|copy| fs::read_to_string(copy).unwrap());
        assert_eq!(texts, ["old", "new"]);
    }

    #[test]
    fn only_whole_disks_that_fit_are_accepted() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let check = |parts: &[(usize, &[u8])]| {
            let mut sector = [0; 512];
            for (at, bytes) in parts {
                sector[*at..at + bytes.len()].copy_from_slice(bytes);
            }
            fs::write(&file, sector).unwrap();
            format(file.path(), 100)
        };
        let qcow2: (usize, &[u8]) = (0, b"QFI\xfb");
        assert_eq!(check(&[(510, &[0x55, 0xaa])]), Ok("raw"));
        assert_eq!(check(&[qcow2]), Ok("qcow2"));
        for (refused, why) in [
            (check(&[qcow2, (28, &[0x80])]), "--qemu-disk-size of 2048"),
            (check(&[qcow2, (15, &[1])]), "backing file"),
            (check(&[(0, b"<html>")]), "not a bootable disk"),
        ] {
            assert!(refused.unwrap_err().contains(why), "{why}");
        }
    }
}
