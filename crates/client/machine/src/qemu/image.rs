//! Cloud images, and their cache. A disk's base must never change, so a user's file is copied too.

use super::{lock_directory, require, run};
use crate::failed;
use crate::progress::Progress;
use crate::store::Store;
use client::{Error, Result};
use ring::digest::{Algorithm, Context, SHA256, SHA512};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

pub(super) const DEFAULT_IMAGE: &str =
    "https://cloud.debian.org/images/cloud/bookworm/latest/debian-12-genericcloud-amd64.qcow2";
/// The directory in the store. No machine can have this name.
const CACHE: &str = ".images";
/// The lists of checksums that Debian and Ubuntu publish beside their images.
static CHECKSUMS: [(&str, &Algorithm); 2] = [("SHA512SUMS", &SHA512), ("SHA256SUMS", &SHA256)];
/// A server that is silent for this many seconds is given up.
const STALL_SECONDS: &str = "60";
const MIB: u64 = 1 << 20;

/// Where an image comes from.
pub(super) enum Source {
    File(PathBuf),
    Url(String),
}

impl Source {
    pub(super) fn parse(text: &str) -> Result<Source> {
        match text.split_once("://") {
            None => std::path::absolute(text)
                .map(Source::File)
                .map_err(Error::file("cannot locate the image")),
            // A password or a token would be stored, and be visible among curl's arguments.
            Some(("http" | "https", rest)) if rest.contains('/') && !rest.contains(['@', '?']) => {
                Ok(Source::Url(text.into()))
            }
            Some(_) => Err(Error::usage(
                "write a file, or an http or https URL of one without a user or a query",
            )),
        }
    }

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

/// Copies all bytes, and returns their hash.
fn copy(from: impl Read, mut to: impl Write, algorithm: &'static Algorithm) -> io::Result<String> {
    let (mut from, mut hash) = (BufReader::new(from), Context::new(algorithm));
    while let chunk @ [_, ..] = from.fill_buf()? {
        hash.update(chunk);
        to.write_all(chunk)?;
        let length = chunk.len();
        from.consume(length);
    }
    let hash = hash.finish();
    Ok(notation::text::hex(hash.as_ref()))
}

fn curl(url: &str, shows_progress: bool) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--location", "--globoff"]);
    curl.args(["--connect-timeout", STALL_SECONDS]);
    curl.args(["--speed-time", STALL_SECONDS]);
    // The tests' server is on loopback, which a proxy of the environment cannot reach.
    if cfg!(test) {
        curl.args(["--noproxy", "*"]);
    }
    if url.starts_with("https:") {
        curl.args(["--proto-redir", "=https"]);
    }
    curl.args([if shows_progress { "-#" } else { "-sS" }, url]);
    curl
}

/// Returns the checksum that is published beside the image.
fn checksum(url: &str) -> Result<(&'static Algorithm, String)> {
    let (directory, name) = url.rsplit_once('/').unwrap_or_default();
    let mut reasons = String::new();
    for (list, algorithm) in CHECKSUMS {
        let why = match run(&mut curl(&format!("{directory}/{list}"), false)) {
            Ok(text) => {
                let mut rows = text.lines().filter_map(|line| line.split_once(' '));
                match rows.find(|(_, file)| file.trim().trim_start_matches('*') == name) {
                    Some((sum, _)) => return Ok((algorithm, sum.to_lowercase())),
                    None => "it does not list the image".to_owned(),
                }
            }
            Err(err) => err.to_string(),
        };
        reasons += &format!("\n{list}: {why}");
    }
    Err(failed(format!(
        "cannot get the checksum of {url}: if none is published, download the image yourself, and pass the file to --qemu-image{reasons}"
    )))
}

/// The data passes through this process, so curl ends with it.
fn download(
    url: &str,
    (algorithm, expected): (&'static Algorithm, String),
    file: &mut File,
    shows_progress: bool,
) -> io::Result<()> {
    let mut curl = curl(url, shows_progress).stdout(Stdio::piped()).spawn()?;
    let sum = curl.stdout.take().map(|data| copy(data, file, algorithm));
    let (status, sum) = (curl.wait()?, sum.transpose()?);
    if !status.success() {
        return Err(io::Error::other(format!("curl failed ({status})")));
    }
    if sum != Some(expected) {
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
    use std::collections::HashMap;
    use std::fs;
    use std::net::TcpListener;
    use std::sync::{Arc, Mutex};

    fn fetch(store: &Store, source: &str) -> Result<PathBuf> {
        let console = &mut Console::new(io::sink(), io::sink());
        let progress = &mut Progress::new(console, "m1", Patience::ONE_MINUTE);
        Source::parse(source)?.fetch(progress, store)
    }

    #[test]
    fn a_download_is_verified_and_made_once() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/a.img", listener.local_addr().unwrap());
        let files = Arc::new(Mutex::new(HashMap::<&str, String>::new()));
        let served = files.clone();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(io::Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let path = head[0].split(' ').nth(1).unwrap();
                let response = match served.lock().unwrap().get(path) {
                    Some(body) => format!("HTTP/1.0 200 OK\r\n\r\n{body}"),
                    None => "HTTP/1.0 404 Not Found\r\n\r\n".to_owned(),
                };
                stream.write_all(response.as_bytes()).unwrap();
            }
        });
        let serve = |path, body: &str| files.lock().unwrap().insert(path, body.to_owned());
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
