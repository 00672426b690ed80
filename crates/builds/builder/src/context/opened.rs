//! Reads a context in the order that a build needs: the Dockerfile and ignore file, then the files in the plan.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use dockerfile::Patterns;
use tokio::io::AsyncReadExt;

use super::receive::{Meter, Pieces, pieces};
use super::{ClientDirectory, Context, Contexts, DOCKERFILE, GitSource, Selection};
use crate::cancel::cancelable;
use crate::error::{Error, Result};
use crate::files::spool::BUFFER;
use crate::progress::Vertex;
use crate::request::ContextSource;
use crate::session::{Reader, Session};

const IGNORE_FILE: &str = ".dockerignore";
/// The status that clients show during a transfer.
const TRANSFERRING: &str = "transferring context:";

/// A Dockerfile.
pub(crate) struct Definition {
    /// Its path in its directory.
    pub(crate) name: String,
    pub(crate) text: Vec<u8>,
    /// The Dockerfile's own ignore file, which replaces the context's.
    pub(crate) ignore: Option<Vec<u8>>,
}

/// A context's `.dockerignore`.
pub(crate) enum IgnoreFile {
    /// No ignore file applies.
    None,
    Text(Vec<u8>),
    /// A symlink whose target is not in the context.
    Elsewhere,
}

/// An open context from which files can be loaded.
pub(crate) enum OpenContext {
    /// A client's directory. Files are transferred on demand.
    Directory(Contexts, Box<dyn ClientDirectory>),
    /// An upload. The client has left out the ignored files.
    Upload(Context),
    /// A remote context. No ignore file applies.
    Remote(Context),
}

impl Contexts {
    /// Fetches all of `source`, unless it is a client's directory.
    pub(crate) async fn source(
        &self,
        source: &ContextSource,
        keep_git_dir: bool,
        session: &Arc<dyn Session>,
        vertex: &Vertex,
    ) -> Result<OpenContext> {
        let scratch = self.scratch.clone();
        Ok(match source {
            ContextSource::Empty => OpenContext::Remote(Context::default()),
            ContextSource::Directory(name) => {
                OpenContext::Directory(self.clone(), session.directory(name)?)
            }
            ContextSource::Upload(name) => {
                OpenContext::Upload(self.upload(session.upload(name).await?, vertex).await?)
            }
            ContextSource::Remote(url) if GitSource::is_git_url(url) => {
                let source = GitSource::parse(url, None, keep_git_dir)?;
                let tar = self.checkout(&source, session, vertex).await?.tar;
                OpenContext::Remote(
                    cancelable(move |cancel| Context::of_tar(tar.open()?, &scratch, cancel))
                        .await?,
                )
            }
            ContextSource::Remote(url) => {
                let file = self.download(url, None, vertex).await?;
                OpenContext::Remote(
                    cancelable(move |cancel| Context::of_stream(file.open()?, &scratch, cancel))
                        .await?,
                )
            }
        })
    }

    async fn upload(&self, mut reader: Reader, vertex: &Vertex) -> Result<Context> {
        let (sender, pieces) = pieces();
        let scratch = self.scratch.clone();
        let unpack = cancelable(move |cancel| {
            Context::of_stream(Stream(pieces, Bytes::new()), &scratch, cancel)
        });
        let read = async move {
            let mut meter = Meter::start(vertex, TRANSFERRING, None);
            loop {
                let mut piece = Vec::with_capacity(BUFFER);
                let count = reader
                    .read_buf(&mut piece)
                    .await
                    .map_err(Error::because("cannot receive the build context"))?;
                meter.add(count);
                if count == 0 || sender.send(piece.into()).await.is_err() {
                    return Ok(());
                }
            }
        };
        Ok(tokio::try_join!(read, unpack)?.1)
    }
}

/// The incoming chunks and the unread rest of the current one.
struct Stream(Pieces<Bytes>, Bytes);

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.1.is_empty() {
            self.1 = self.0.blocking_recv().unwrap_or_default();
        }
        (&mut self.1).reader().read(buffer)
    }
}

impl OpenContext {
    /// Reads the Dockerfile. An empty `filename` selects the default name.
    pub(crate) async fn definition(&self, filename: &str, vertex: &Vertex) -> Result<Definition> {
        let filename = if filename.is_empty() {
            DOCKERFILE
        } else {
            filename
        }
        .to_owned();
        let path = notation::path::absolute("/", &filename);
        let lower = path
            .strip_suffix("/Dockerfile")
            .map(|directory| format!("{directory}/dockerfile"));
        let names: Vec<_> = [path]
            .into_iter()
            .chain(lower)
            .map(|path| path.trim_start_matches('/').to_owned())
            .collect();
        let wanted = names
            .iter()
            .flat_map(|name| [name.clone(), format!("{name}{IGNORE_FILE}")])
            .collect();
        let context = self
            .load_files(wanted, "transferring dockerfile:", vertex)
            .await?;
        let missing = match self {
            Self::Upload(_) => format!("Cannot locate specified Dockerfile: {filename}"),
            _ => format!("failed to read dockerfile: open {filename}: no such file or directory"),
        };
        let filtered = !matches!(self, Self::Remote(_));
        cancelable(move |_| {
            for name in names {
                if let Some(text) = context.text(&name)? {
                    let ignore = context
                        .text(&format!("{name}{IGNORE_FILE}"))?
                        .filter(|_| filtered);
                    return Ok(Definition { name, text, ignore });
                }
            }
            Err(Error::not_found(missing))
        })
        .await
    }

    /// The context's own ignore file.
    pub(crate) async fn ignore_file(&self, vertex: &Vertex) -> Result<IgnoreFile> {
        if matches!(self, Self::Remote(_)) {
            return Ok(IgnoreFile::None);
        }
        let context = self
            .load_files(vec![IGNORE_FILE.to_owned()], TRANSFERRING, vertex)
            .await?;
        cancelable(move |_| {
            Ok(match context.text(IGNORE_FILE)? {
                Some(text) => IgnoreFile::Text(text),
                None if context.0.find(IGNORE_FILE.as_bytes()).is_some() => IgnoreFile::Elsewhere,
                None => IgnoreFile::None,
            })
        })
        .await
    }

    /// Returns a context with at least these files, in their current state.
    async fn load_files(
        &self,
        follow: Vec<String>,
        doing: &'static str,
        vertex: &Vertex,
    ) -> Result<Context> {
        match self {
            Self::Upload(context) | Self::Remote(context) => Ok(context.clone()),
            Self::Directory(contexts, directory) => {
                let selection = Selection {
                    follow,
                    exclude: Vec::new(),
                };
                contexts
                    .receive(
                        &**directory,
                        &selection,
                        Vec::new(),
                        Meter::start(vertex, doing, None),
                    )
                    .await
            }
        }
    }

    /// Returns a context with at least `paths`, without ignored files. `dockerfile` is the path of the Dockerfile being
    /// built. With `refetch`, no file is reused from an earlier build.
    pub(crate) async fn load(
        &self,
        paths: &BTreeSet<String>,
        ignore: &Patterns,
        dockerfile: &str,
        refetch: bool,
        vertex: &Vertex,
    ) -> Result<Context> {
        match self {
            _ if paths.is_empty() => Ok(Context::default()),
            Self::Remote(context) => Ok(context.clone()),
            Self::Upload(context) => {
                // These two are sent even when they are ignored.
                let ignored = [dockerfile, IGNORE_FILE]
                    .into_iter()
                    .filter(|path| ignore.matches(path));
                let (mut context, ignored): (_, Vec<_>) =
                    (context.clone(), ignored.map(str::to_owned).collect());
                cancelable(move |_| {
                    for path in ignored {
                        Arc::make_mut(&mut context.0).remove(path.as_bytes());
                    }
                    Ok(context)
                })
                .await
            }
            Self::Directory(contexts, directory) => {
                let follow = if paths.contains(".") {
                    Vec::new()
                } else {
                    paths.iter().cloned().collect()
                };
                let selection = Selection {
                    follow,
                    exclude: ignore.texts(),
                };
                let key = match contexts.reuses_files {
                    true => directory.key(),
                    false => String::new(),
                };
                let meter = Meter::start(vertex, TRANSFERRING, None);
                let earlier = if refetch {
                    Vec::new()
                } else {
                    contexts.mirrors.of(&key)
                };
                let context = contexts
                    .receive(&**directory, &selection, earlier, meter)
                    .await?;
                contexts.mirrors.keep(key, selection, context.clone());
                Ok(context)
            }
        }
    }
}
