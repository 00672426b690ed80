//! What a build tells while it runs. A vertex is a piece of work with a line of its own on the client's screen.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};

use bytes::Bytes;
use futures_util::TryFutureExt;

use crate::error::{Location, Result};

/// Names a vertex; no two of a daemon's run have the same.
pub type VertexId = u64;

/// Something that happens in a build, just now.
#[derive(Clone, Debug)]
pub enum Event {
    /// An instruction's turn has come, whether it has a vertex or not: `Step 2/5 : ENV a=b`.
    Instruction {
        /// From 1, through all stages that are built.
        number: usize,
        /// How many there are.
        total: usize,
        /// As it was written.
        text: String,
    },
    /// The last instruction is done: ` ---> 0123456789ab`.
    Reached {
        /// 12 hex digits that name the files by now. They are no image.
        state: String,
    },
    /// A vertex begins.
    Started {
        /// Which one.
        vertex: VertexId,
        /// `[build 2/4] RUN make`, `[internal] load build context`, `exporting to image`.
        name: String,
    },
    /// A vertex ends.
    Finished {
        /// Which one.
        vertex: VertexId,
        /// The cache had its result.
        cached: bool,
        /// Why it failed.
        error: Option<String>,
    },
    /// A part of a vertex begins, goes on or ends.
    Status {
        /// Whose part it is.
        vertex: VertexId,
        /// `transferring context:`, `naming to a:b`; the same in all events of the part.
        id: String,
        /// Bytes done.
        current: u64,
        /// Bytes in all, if that is known.
        total: Option<u64>,
        /// Whether it has ended.
        done: bool,
    },
    /// A line of a pull or a push.
    Transfer {
        /// For which vertex.
        vertex: VertexId,
        /// As `docker pull` gets it.
        message: images::ProgressMessage,
    },
    /// What a command wrote.
    Log {
        /// Whose command.
        vertex: VertexId,
        /// Whether it went to the standard error.
        stderr: bool,
        /// Not always whole lines.
        data: Bytes,
    },
    /// Something that the user should know.
    Warning {
        /// Where it was noticed.
        vertex: VertexId,
        /// What it is.
        warning: Warning,
    },
}

/// Something doubtful, which does not stop the build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Warning {
    /// The check's name, like `FromAsCasing`; empty when it is none of the checks.
    pub rule: String,
    /// What is wrong here.
    pub message: String,
    /// What the check is about in general; may be empty.
    pub description: String,
    /// Where to read more; may be empty.
    pub url: String,
    /// The instruction that it is about.
    pub location: Option<Location>,
}

/// Whoever listens to a build. Cheap to clone.
#[derive(Clone)]
pub struct Progress(Arc<dyn Fn(Event) + Send + Sync>);

impl Progress {
    /// `listener` is called for each event, from any thread. It must not block, and bounds what it keeps of logs.
    pub fn new(listener: impl Fn(Event) + Send + Sync + 'static) -> Self {
        Self(Arc::new(listener))
    }

    pub(crate) fn send(&self, event: Event) {
        (self.0)(event);
    }

    /// Begins a vertex.
    pub(crate) fn start(&self, name: impl Into<String>) -> Vertex {
        let vertex = self.expect(name);
        vertex.begin();
        vertex
    }

    /// A vertex that begins when it first has something to tell.
    pub(crate) fn expect(&self, name: impl Into<String>) -> Vertex {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Vertex {
            id: NEXT.fetch_add(1, Ordering::Relaxed),
            start: Arc::new((Once::new(), name.into())),
            progress: self.clone(),
        }
    }
}

/// Where a piece of work tells of itself. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Vertex {
    id: VertexId,
    /// Whether it has begun, and its name.
    start: Arc<(Once, String)>,
    progress: Progress,
}

/// Ends the vertex of work that is dropped, in the words for which clients show `CANCELED`.
struct Unfinished<'a>(Option<&'a Vertex>);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        if let Some(vertex) = self.0 {
            vertex.end(false, Some("context canceled".to_owned()));
        }
    }
}

impl Vertex {
    fn begin(&self) {
        let (once, name) = &*self.start;
        once.call_once(|| {
            self.progress.send(Event::Started {
                vertex: self.id,
                name: name.clone(),
            })
        });
    }

    fn send(&self, event: Event) {
        self.begin();
        self.progress.send(event);
    }

    /// Lasts as long as `work`, and ends as that does.
    pub(crate) async fn during<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.during_cached(Box::pin(work.map_ok(|result| (result, false))))
            .await
    }

    /// The same, for work that also says whether a cache had its result.
    pub(crate) async fn during_cached<T>(
        &self,
        work: impl Future<Output = Result<(T, bool)>>,
    ) -> Result<T> {
        self.begin();
        let mut unfinished = Unfinished(Some(self));
        let result = work.await;
        unfinished.0.take();
        self.end(
            matches!(result, Ok((_, true))),
            result.as_ref().err().map(ToString::to_string),
        );
        result.map(|(result, _)| result)
    }

    pub(crate) fn log(&self, stderr: bool, data: impl Into<Bytes>) {
        self.send(Event::Log {
            vertex: self.id,
            stderr,
            data: data.into(),
        });
    }

    /// See [`Event::Status`].
    pub(crate) fn status(&self, id: &str, current: u64, total: Option<u64>, done: bool) {
        self.send(Event::Status {
            vertex: self.id,
            id: id.to_owned(),
            current,
            total,
            done,
        });
    }

    pub(crate) fn warn(&self, message: impl Into<String>) {
        self.warning(Warning {
            message: message.into(),
            ..Warning::default()
        });
    }

    pub(crate) fn warning(&self, warning: Warning) {
        self.send(Event::Warning {
            vertex: self.id,
            warning,
        });
    }

    /// For a pull or a push.
    pub(crate) fn transfers(&self) -> images::Progress {
        let own = self.clone();
        images::Progress::new(move |message| {
            own.send(Event::Transfer {
                vertex: own.id,
                message,
            })
        })
    }

    /// Ends the vertex as `result` says, and passes that on.
    pub(crate) fn finish<T>(&self, result: Result<T>) -> Result<T> {
        self.end(false, result.as_ref().err().map(ToString::to_string));
        result
    }

    pub(crate) fn end(&self, cached: bool, error: Option<String>) {
        self.send(Event::Finished {
            vertex: self.id,
            cached,
            error,
        });
    }
}
