//! `cp`: resolves sources and destinations by the rules of `cp -a`.

mod pack;
pub(crate) mod unpack;

use super::{given, on, path};
use api_types::files::{PATH_STAT_HEADER, PathStat};
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use client::{BoxedFuture, Client, Download, Error, Query, Result};
use console::Console;
use console::session::Session;
use http::{HeaderMap, Method};
use notation::units::human_size;
use std::io::{self, BufReader, BufWriter};
use std::path::{Path, PathBuf};
use tokio::io::{AsyncRead, AsyncWriteExt, DuplexStream};
use tokio_util::io::SyncIoBridge;

/// The buffer size between the file thread and the connection thread, large enough that they rarely wake each other.
const BUFFER_BYTES: usize = 1 << 20;
const SIZE_DIGITS: usize = 3;
/// The local path that stands for a tar archive on stdin or stdout.
const STANDARD: &str = "-";

/// Flags of `cp`.
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Examples:\n  starling cp web:/etc/nginx/nginx.conf .\n  starling cp ./site/. web:/srv        # the directory's contents\n  starling cp web:/var/log - | tar t"
)]
pub struct CopyArgs {
    /// CONTAINER:PATH, a local path, or - for a tar archive on STDIN
    #[arg(value_name = "SOURCE", value_hint = clap::ValueHint::AnyPath)]
    source: String,
    /// CONTAINER:PATH, a local path, or - for a tar archive on STDOUT
    #[arg(value_name = "DESTINATION", value_hint = clap::ValueHint::AnyPath)]
    destination: String,
    #[command(flatten)]
    flags: CopyFlags,
}

/// How files are copied.
#[derive(Debug, Clone, Default, Args)]
pub struct CopyFlags {
    /// Archive mode: keep file owners when copying from a container; use the container's user when copying to one
    #[arg(short, long)]
    archive: bool,
    /// Follow a symbolic link in the source path
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Do not print the number of bytes copied
    #[arg(short, long)]
    quiet: bool,
}

/// One side of a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyEndpoint<'a> {
    /// A local path.
    Local(&'a str),
    /// A container, and a path in it.
    Container(&'a str, &'a str),
}

impl CopyEndpoint<'_> {
    /// Parses one side. A local path that contains a colon must start with `/` or `.`.
    pub fn parse(text: &str) -> CopyEndpoint<'_> {
        match text.split_once(':') {
            Some((name, path)) if !text.starts_with(['/', '.']) => {
                CopyEndpoint::Container(name, path)
            }
            _ => CopyEndpoint::Local(text),
        }
    }
}

pub(super) async fn run(session: &mut Session, args: &CopyArgs) -> Result<()> {
    let Session {
        client, console, ..
    } = session;
    match (
        CopyEndpoint::parse(&args.source),
        CopyEndpoint::parse(&args.destination),
    ) {
        (CopyEndpoint::Local(""), _) => Err(Error::usage("source can not be empty")),
        (_, CopyEndpoint::Local("")) => Err(Error::usage("destination can not be empty")),
        (CopyEndpoint::Container(id, inside), CopyEndpoint::Local(local)) => {
            copy_out(client, console, id, inside, local, &args.flags).await
        }
        (CopyEndpoint::Local(local), CopyEndpoint::Container(id, inside)) => {
            copy_in(client, console, id, inside, local, &args.flags).await
        }
        (CopyEndpoint::Local(_), _) => Err(Error::usage(
            "must specify at least one container source: write CONTAINER:PATH",
        )),
        _ => Err(Error::usage("copying between containers is not supported")),
    }
}

/// Copies `inside` of a container to `local`.
pub fn copy_out<'a>(
    client: &'a Client,
    console: &'a mut Console,
    container: &'a str,
    inside: &'a str,
    local: &'a str,
    flags: &'a CopyFlags,
) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let archive = path(container, "/archive")?;
        let source = match flags.follow_link {
            true => resolve(client, &archive, inside).await?.0,
            false => inside.to_owned(),
        };
        let mut download = client
            .stream(Method::GET, &archive, &[("path", &source)])
            .await?;
        if local == STANDARD {
            while let Some(bytes) = download.next().await? {
                console.write(&bytes)?;
            }
            return Ok(());
        }
        let there = std::fs::metadata(local).ok();
        if there
            .as_ref()
            .is_some_and(|there| !there.is_dir() && !there.is_file())
        {
            return Err(Error::usage(format!(
                "invalid output path: {local:?} must be a directory or a regular file"
            )));
        }
        let real = std::fs::canonicalize(local).unwrap_or_else(|_| local.into());
        let (directory, name) = resolve_destination(
            inside,
            stat(&download.headers)?.is_directory(),
            &real,
            there.map(|there| there.is_dir()),
        )?;
        let target = unpack::Target::open(&directory, &name, flags.archive).map_err(
            Error::file(format!("invalid output path: directory {directory:?}")),
        )?;
        let (to, from) = tokio::io::duplex(BUFFER_BYTES);
        let from = BufReader::with_capacity(BUFFER_BYTES, SyncIoBridge::new(from));
        let has_top = !last_name(&source).is_empty();
        let (bytes, devices) = tokio::join!(
            forward(download, to),
            spawn_file_work(move || target.unpack(from, has_top))
        );
        let bytes = bytes?;
        for device in devices.map_err(Error::file(format!("cannot copy to {local}")))? {
            console.line_err(format!("WARNING: the device {device:?} was skipped"));
        }
        report_copied(console, flags, bytes, local);
        Ok(())
    })
}

/// Copies `local` to `inside` of a container.
pub fn copy_in<'a>(
    client: &'a Client,
    console: &'a mut Console,
    container: &'a str,
    inside: &'a str,
    local: &'a str,
    flags: &'a CopyFlags,
) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let archive = path(container, "/archive")?;
        let (real, there) = resolve(client, &archive, inside).await?;
        if inside.is_empty()
            || there
                .as_ref()
                .is_some_and(|there| !there.is_directory() && !there.is_file())
        {
            return Err(Error::usage(format!(
                r#"destination "{container}:{inside}" must be a directory or a regular file"#
            )));
        }
        if there.is_none() {
            // The response to HEAD does not say whether the container or the path is missing.
            super::inspect_container(client, container).await?;
        }
        let query = |directory| {
            given([
                ("path", Some(directory)),
                ("noOverwriteDirNonDir", on(true)),
                ("copyUIDGID", on(flags.archive)),
            ])
        };
        if local == STANDARD {
            return put(client, &archive, &query(&real), tokio::io::stdin()).await;
        }
        let unreadable = || Error::file(format!("cannot copy {local}"));
        let source = match flags.follow_link {
            true => std::fs::canonicalize(local).map_err(unreadable())?,
            false => PathBuf::from(local),
        };
        let is_directory = source.symlink_metadata().map_err(unreadable())?.is_dir();
        let (directory, name) = resolve_destination(
            local,
            is_directory,
            Path::new(&real),
            there.map(|there| there.is_directory()),
        )?;
        let directory = directory.to_string_lossy();
        let (to, from) = tokio::io::duplex(BUFFER_BYTES);
        let to = BufWriter::with_capacity(BUFFER_BYTES, SyncIoBridge::new(to));
        let packing = spawn_file_work(move || pack::pack(&source, &name, to));
        put(client, &archive, &query(&directory), from).await?;
        report_copied(
            console,
            flags,
            packing.await.map_err(unreadable())?,
            &format!("{container}:{inside}"),
        );
        Ok(())
    })
}

/// Copies each local path to its name under `directory`, owned by the container's user.
pub fn copy_list<'a>(
    client: &'a Client,
    container: &'a str,
    directory: &'a str,
    files: Vec<(PathBuf, PathBuf)>,
) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let (to, from) = tokio::io::duplex(BUFFER_BYTES);
        let to = BufWriter::with_capacity(BUFFER_BYTES, SyncIoBridge::new(to));
        let packing = spawn_file_work(move || pack::pack_list(&files, to));
        let query = [("path", directory), ("copyUIDGID", "1")];
        put(client, &path(container, "/archive")?, &query, from).await?;
        packing.await.map_err(Error::file("cannot copy"))
    })
}

async fn put(
    client: &Client,
    archive: &str,
    query: Query<'_>,
    content: impl AsyncRead + Send + 'static,
) -> Result<()> {
    let sent = client
        .send_archive(Method::PUT, archive, query, content)
        .await;
    if let Err(Error::Transport(_)) = sent {
        // A daemon that rejects the destination closes the connection during the upload, and its error may be lost.
        // Send an empty archive to get the error.
        client
            .send_archive(Method::PUT, archive, query, tokio::io::empty())
            .await?;
    }
    sent.map(drop)
}

/// Returns the directory to copy into and the name there, which is empty if only the source's contents are copied.
/// `into_directory` is `None` if the destination does not exist.
fn resolve_destination(
    source: &str,
    is_directory: bool,
    destination: &Path,
    into_directory: Option<bool>,
) -> Result<(PathBuf, PathBuf)> {
    let text = destination.to_string_lossy();
    match into_directory {
        Some(true) => Ok((destination.into(), last_name(source).into())),
        Some(false) if is_directory => Err(Error::usage(format!(
            "cannot copy directory {source} onto the file {text}"
        ))),
        None if !is_directory && (text.ends_with('/') || text.ends_with("/.")) => {
            Err(Error::usage(format!("no such directory: {text}")))
        }
        _ => {
            let name = destination
                .file_name()
                .ok_or_else(|| Error::usage(format!("no such directory: {text}")))?;
            let parent = destination
                .parent()
                .filter(|parent| *parent != Path::new(""));
            Ok((parent.unwrap_or(Path::new(".")).into(), name.into()))
        }
    }
}

/// Returns the last path component, or an empty string if the path means a directory's contents.
fn last_name(path: &str) -> &str {
    let name = path.trim_end_matches('/').rsplit('/').next();
    name.filter(|name| !matches!(*name, "." | ".."))
        .unwrap_or("")
}

/// Follows a symlink in the container, and returns the resulting path and its metadata.
async fn resolve(
    client: &Client,
    archive: &str,
    inside: &str,
) -> Result<(String, Option<PathStat>)> {
    let stat_path = async |path: &str| match client.head(archive, &[("path", path)]).await {
        Ok(headers) => stat(&headers).map(Some),
        // HEAD errors have no message. The copy itself will get one.
        Err(Error::Api { .. }) => Ok(None),
        Err(err) => Err(err),
    };
    match stat_path(inside).await? {
        Some(link) if link.is_symlink() => {
            let target = Path::new(inside)
                .with_file_name(&link.link_target)
                .display()
                .to_string();
            let there = stat_path(&target).await?;
            Ok((target, there))
        }
        there => Ok((inside.to_owned(), there)),
    }
}

fn stat(headers: &HeaderMap) -> Result<PathStat> {
    let json = headers
        .get(PATH_STAT_HEADER)
        .and_then(|text| BASE64_STANDARD.decode(text).ok());
    json.and_then(|json| api_types::from_json(&json).ok())
        .ok_or_else(|| Error::Answer {
            path: "/archive".to_owned(),
            why: format!("the header {PATH_STAT_HEADER} is missing or invalid"),
        })
}

/// Copies the download to `to` and returns the number of bytes.
async fn forward(mut download: Download, mut to: DuplexStream) -> Result<u64> {
    let mut total = 0;
    while let Some(bytes) = download.next().await? {
        total += bytes.len() as u64;
        if to.write_all(&bytes).await.is_err() {
            // The reader has finished, or reports its own error.
            break;
        }
    }
    Ok(total)
}

/// Starts blocking file work immediately on another thread.
fn spawn_file_work<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> impl Future<Output = io::Result<T>> {
    let task = isolation::plain::spawn_blocking(work);
    async { task.await? }
}

fn report_copied(console: &Console, flags: &CopyFlags, bytes: u64, destination: &str) {
    if !flags.quiet {
        let size = human_size(i64::try_from(bytes).unwrap_or(i64::MAX), SIZE_DIGITS);
        console.notice(&format!("Successfully copied {size} to {destination}"));
    }
}

/// Adds the file's path to an error.
fn about(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |err| io::Error::new(err.kind(), format!("{path:?}: {err}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_goes_where() {
        for (source, is_directory, destination, there, expected) in [
            ("/a/f", false, "g", None, Some((".", "g"))),
            ("/a/f", false, "d/", None, None),
            ("/a/f", false, "/d/g", Some(false), Some(("/d", "g"))),
            ("/a/f", false, "/d", Some(true), Some(("/d", "f"))),
            ("/a/", true, "/d", Some(true), Some(("/d", "a"))),
            ("/a/.", true, "/d", Some(true), Some(("/d", ""))),
            ("/a/..", true, "/d", Some(true), Some(("/d", ""))),
            ("/a/.", true, "/d/", None, Some(("/", "d"))),
            ("/a", true, "/f", Some(false), None),
        ] {
            let got = resolve_destination(source, is_directory, Path::new(destination), there).ok();
            assert_eq!(
                got,
                expected.map(|(directory, name)| (directory.into(), name.into())),
                "{source} {destination}"
            );
        }
        assert_eq!(CopyEndpoint::parse("./a:b"), CopyEndpoint::Local("./a:b"));
        assert_eq!(
            CopyEndpoint::parse("a:b:c"),
            CopyEndpoint::Container("a", "b:c")
        );
    }
}
