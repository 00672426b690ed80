//! `image load`, `save`, `import` and `pull`: large transfers and their progress.

use super::{ImportArgs, LoadArgs, PullArgs, SaveArgs};
use crate::volume::subtree::Subtree;
use api_types::image::ProgressMessage;
use client::{Download, Error, Lines, Result};
use console::progress_lines::{ProgressLines, bar};
use console::reference::Reference;
use console::session::Session;
use http::Method;
use notation::units::human_size;
use std::io::{IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use tokio::io::AsyncRead;

const BAR_WIDTH: usize = 30;
const SIZE_DIGITS: usize = 4;

pub(super) async fn load(session: &mut Session, args: &LoadArgs) -> Result<()> {
    let quiet = args.quiet || !session.console.terminal;
    let mut query = vec![("quiet", if quiet { "1" } else { "0" })];
    query.extend(platforms(session, &args.platform).await?);
    let answer = match &args.input {
        Some(path) => {
            session
                .client
                .upload("/images/load", &query, open(path).await?)
                .await?
        }
        None if std::io::stdin().is_terminal() => {
            return Err(Error::usage(
                "requested load from stdin, but stdin is empty: name the archive with -i, or send it through a pipe",
            ));
        }
        None => {
            session
                .client
                .upload("/images/load", &query, tokio::io::stdin())
                .await?
        }
    };
    follow(session, answer, args.quiet).await
}

/// The query parameters of `--platform`. An older daemon would use only the first.
async fn platforms<'a>(session: &Session, all: &'a [String]) -> Result<Vec<(&'a str, &'a str)>> {
    if all.len() > 1 {
        let what = "--platform with several platforms";
        session.client.require_version("1.52", what).await?;
    }
    Ok(all.iter().map(|one| ("platform", one.as_str())).collect())
}

async fn open(path: &Path) -> Result<tokio::fs::File> {
    tokio::fs::File::open(path)
        .await
        .map_err(|source| Error::File {
            what: format!("cannot open {}", path.display()),
            source,
        })
}

pub(super) async fn save(session: &mut Session, args: &SaveArgs) -> Result<()> {
    let mut query: Vec<(&str, &str)> = args
        .images
        .iter()
        .map(|name| ("names", name.as_str()))
        .collect();
    query.extend(platforms(session, &args.platform).await?);
    save_archive(session, "/images/get", &query, args.output.as_deref()).await
}

/// Writes the response to a GET to a file or to stdout.
pub async fn save_archive(
    session: &mut Session,
    path: &str,
    query: &[(&str, &str)],
    output: Option<&Path>,
) -> Result<()> {
    save_subtree(session, path, query, output, None).await
}

/// An archive as it is saved.
struct Saved {
    download: Download,
    subtree: Option<Subtree>,
    has_ended: bool,
}

impl Saved {
    async fn next(&mut self) -> Result<Option<bytes::Bytes>> {
        if self.has_ended {
            return Ok(None);
        }
        let bytes = self.download.next().await?;
        self.has_ended = bytes.is_none();
        match (
            bytes,
            self.subtree.take_if(|_| self.has_ended),
            &mut self.subtree,
        ) {
            (_, Some(subtree), _) => Ok(Some(subtree.finish()?.into())),
            (Some(bytes), _, Some(subtree)) => Ok(Some(subtree.push(&bytes)?.into())),
            (bytes, ..) => Ok(bytes),
        }
    }
}

/// Like [`save_archive`], but perhaps only a part of it.
pub(crate) async fn save_subtree(
    session: &mut Session,
    path: &str,
    query: &[(&str, &str)],
    output: Option<&Path>,
    subtree: Option<Subtree>,
) -> Result<()> {
    if output.is_none() && session.console.terminal {
        return Err(Error::usage(
            "cowardly refusing to save to a terminal: use the -o flag or redirect",
        ));
    }
    let mut answer = Saved {
        download: session.client.stream(Method::GET, path, query).await?,
        subtree,
        has_ended: false,
    };
    match output {
        None => {
            while let Some(bytes) = answer.next().await? {
                session.console.write(&bytes)?;
            }
            Ok(())
        }
        Some(path) => save_file(&mut answer, path).await,
    }
}

/// Writes to a temporary file and renames it, so that an incomplete archive never has the final name.
async fn save_file(answer: &mut Saved, path: &Path) -> Result<()> {
    let failed = |source| Error::File {
        what: format!("cannot write {}", path.display()),
        source,
    };
    if !std::fs::metadata(path).map_or(true, |there| there.is_file()) {
        // A pipe or a device is written directly.
        let mut file = std::fs::OpenOptions::new()
            .write(true)
            .open(path)
            .map_err(failed)?;
        return copy(answer, &mut file, path).await;
    }
    // The rename must not replace a link, such as `/dev/stdout`.
    let path = &std::fs::canonicalize(path).unwrap_or_else(|_| path.into());
    let mut temporary = path.clone().into_os_string();
    temporary.push(format!(".{}.tmp", std::process::id()));
    let temporary = PathBuf::from(temporary);
    let mut file = std::fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        // The archive contains files that only root may read.
        .mode(0o600)
        .open(&temporary)
        .map_err(failed)?;
    let copied = tokio::select! {
        copied = copy(answer, &mut file, path) => copied,
        _ = tokio::signal::ctrl_c() => Err(Error::Failed("interrupted".into())),
    };
    let copied = copied
        .and_then(|()| file.sync_all().map_err(failed))
        .and_then(|()| std::fs::rename(&temporary, path).map_err(failed));
    if copied.is_err() {
        // The first error is the one to report.
        let _ = std::fs::remove_file(&temporary);
    }
    copied
}

async fn copy(answer: &mut Saved, file: &mut std::fs::File, path: &Path) -> Result<()> {
    while let Some(bytes) = answer.next().await? {
        file.write_all(&bytes).map_err(|source| Error::File {
            what: format!("cannot write {}", path.display()),
            source,
        })?;
    }
    Ok(())
}

pub(super) async fn import(session: &mut Session, args: &ImportArgs) -> Result<()> {
    let target = args
        .target
        .as_deref()
        .map(Reference::parse)
        .transpose()
        .map_err(Error::Usage)?
        .map(Reference::with_default_tag);
    let tag = target
        .as_ref()
        .and_then(|target| target.tag.clone())
        .unwrap_or_default();
    let is_url = args.source.contains("://");
    let mut query = vec![("fromSrc", if is_url { args.source.as_str() } else { "-" })];
    if let Some(target) = &target {
        query.extend([("repo", target.name.as_str()), ("tag", tag.as_str())]);
    }
    query.extend(args.message.as_deref().map(|message| ("message", message)));
    query.extend(
        args.platform
            .as_deref()
            .map(|platform| ("platform", platform)),
    );
    query.extend(
        args.change
            .iter()
            .map(|change| ("changes", change.as_str())),
    );
    if is_url {
        let answer = session
            .client
            .stream(Method::POST, "/images/create", &query)
            .await?;
        return follow(session, answer, false).await;
    }
    let content: Box<dyn AsyncRead + Send + Unpin> = if args.source == "-" {
        Box::new(tokio::io::stdin())
    } else {
        Box::new(open(Path::new(&args.source)).await?)
    };
    let answer = session
        .client
        .upload("/images/create", &query, content)
        .await?;
    follow(session, answer, false).await
}

pub(super) async fn pull(session: &mut Session, args: &PullArgs) -> Result<()> {
    let given = Reference::parse(&args.image).map_err(Error::Usage)?;
    let defaulted = given.tag.is_none() && given.digest.is_none();
    if args.all_tags && !defaulted {
        return Err(Error::usage(format!(
            "--all-tags takes a name without a tag and a digest: {}",
            given.name
        )));
    }
    // A name without a tag means all tags to the daemon.
    let reference = if args.all_tags {
        given
    } else {
        given.with_default_tag()
    };
    let tag = reference
        .digest
        .clone()
        .or_else(|| reference.tag.clone())
        .unwrap_or_default();
    if defaulted && !args.all_tags && !args.quiet {
        session.console.line(format!("Using default tag: {tag}"))?;
    }
    let mut query = vec![
        ("fromImage", reference.name.as_str()),
        ("tag", tag.as_str()),
    ];
    query.extend(
        args.platform
            .as_deref()
            .map(|platform| ("platform", platform)),
    );
    session.use_registry_auth(&args.image, false)?;
    let answer = session
        .client
        .stream(Method::POST, "/images/create", &query)
        .await?;
    follow(session, answer, args.quiet).await?;
    session.console.line(reference.to_string())
}

/// Prints the messages of a stream until it ends or reports an error.
pub(super) async fn follow(session: &mut Session, mut answer: Download, quiet: bool) -> Result<()> {
    let mut lines = Lines::default();
    let mut progress_lines = ProgressLines::default();
    while let Some(bytes) = answer.next().await? {
        for line in lines.push(&bytes) {
            show(session, &mut progress_lines, &line, quiet)?;
        }
    }
    match lines.finish() {
        Some(line) => show(session, &mut progress_lines, &line, quiet),
        None => Ok(()),
    }
}

fn show(
    session: &mut Session,
    progress_lines: &mut ProgressLines,
    line: &[u8],
    quiet: bool,
) -> Result<()> {
    let message: ProgressMessage = api_types::from_json(line)
        .map_err(|err| Error::Transport(format!("cannot read the daemon's progress: {err}")))?;
    let error = message
        .error_detail
        .map(|detail| detail.message)
        .filter(|text| !text.is_empty())
        .unwrap_or(message.error);
    if !error.is_empty() {
        return Err(Error::Failed(error));
    }
    if !message.stream.is_empty() {
        // The list of loaded images is the result, not progress.
        return session.console.write(message.stream.as_bytes());
    }
    if quiet || message.status.is_empty() {
        return Ok(());
    }
    if message.id.is_empty() {
        // Rows above this line cannot be drawn again.
        *progress_lines = ProgressLines::default();
        return session.console.line(&message.status);
    }
    let detail = message.progress_detail.unwrap_or_default();
    let text = match (session.console.redraws, detail.total) {
        (true, total) if total > 0 => {
            let done = bar(
                detail.current.unsigned_abs(),
                total.unsigned_abs(),
                BAR_WIDTH,
            );
            format!(
                "{} {done} {}/{}",
                message.status,
                human_size(detail.current, SIZE_DIGITS),
                human_size(total, SIZE_DIGITS)
            )
        }
        // The total size is unknown.
        (true, _) if detail.current > 0 => {
            format!(
                "{} {}",
                message.status,
                human_size(detail.current, SIZE_DIGITS)
            )
        }
        _ => message.status,
    };
    progress_lines.set(&mut session.console, &message.id, &text)
}
