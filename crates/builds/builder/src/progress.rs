//! Progress events of a running build. A vertex is a unit of work with its own line on the client's screen.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};

use bytes::Bytes;
use futures_util::TryFutureExt;

use crate::error::{Location, Result};

/// Identifies a vertex. Unique within one run of the daemon.
pub type VertexId = u64;

/// An event in a running build.
#[derive(Clone, Debug)]
pub enum Event {
    /// An instruction starts, whether or not it has a vertex: `Step 2/5 : ENV a=b`.
    Instruction {
        /// The instruction's number, counted from 1 across all stages that are built.
        number: usize,
        /// The total number of instructions.
        total: usize,
        /// The instruction as written.
        text: String,
    },
    /// The current instruction has finished: ` ---> 0123456789ab`.
    Reached {
        /// 12 hex digits that identify the current files. This is not an image ID.
        state: String,
    },
    /// A vertex starts.
    Started {
        /// The vertex's ID.
        vertex: VertexId,
        /// `[build 2/4] RUN make`, `[internal] load build context`, `exporting to image`.
        name: String,
    },
    /// A vertex finishes.
    Finished {
        /// The vertex's ID.
        vertex: VertexId,
        /// Whether the result came from the cache.
        cached: bool,
        /// Why it failed.
        error: Option<String>,
    },
    /// A part of a vertex starts, advances or finishes.
    Status {
        /// The vertex that the part belongs to.
        vertex: VertexId,
        /// `transferring context:`, `naming to a:b`; the same in all events of the part.
        id: String,
        /// Bytes done.
        current: u64,
        /// The total number of bytes, if known.
        total: Option<u64>,
        /// Whether the part has finished.
        done: bool,
    },
    /// A progress line of a pull or a push.
    Transfer {
        /// The vertex's ID.
        vertex: VertexId,
        /// The message that `docker pull` would receive.
        message: images::ProgressMessage,
    },
    /// Output of a command.
    Log {
        /// The vertex that runs the command.
        vertex: VertexId,
        /// Whether the output went to stderr.
        stderr: bool,
        /// The output, not necessarily whole lines.
        data: Bytes,
    },
    /// A warning for the user.
    Warning {
        /// The vertex that raised the warning.
        vertex: VertexId,
        /// The warning.
        warning: Warning,
    },
}

/// A possible problem that does not stop the build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Warning {
    /// The check's name, like `FromAsCasing`; empty if the warning does not come from a check.
    pub rule: String,
    /// What is wrong here.
    pub message: String,
    /// A general description of the check; may be empty.
    pub description: String,
    /// Where to read more; may be empty.
    pub url: String,
    /// The instruction that the warning refers to.
    pub location: Option<Location>,
}

/// The listener for a build's events. Cheap to clone.
#[derive(Clone)]
pub struct Progress(Arc<dyn Fn(Event) + Send + Sync>);

impl Progress {
    /// `listener` is called for each event, from any thread. It must not block, and must limit the logs that it
    /// buffers.
    pub fn new(listener: impl Fn(Event) + Send + Sync + 'static) -> Self {
        Self(Arc::new(listener))
    }

    pub(crate) fn send(&self, event: Event) {
        (self.0)(event);
    }

    /// Starts a vertex.
    pub(crate) fn start(&self, name: impl Into<String>) -> Vertex {
        let vertex = self.expect(name);
        vertex.begin();
        vertex
    }

    /// Creates a vertex that starts with its first event.
    pub(crate) fn expect(&self, name: impl Into<String>) -> Vertex {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Vertex {
            id: NEXT.fetch_add(1, Ordering::Relaxed),
            start: Arc::new((Once::new(), name.into())),
            progress: self.clone(),
        }
    }
}

/// A handle through which a unit of work reports progress. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Vertex {
    id: VertexId,
    /// Whether the vertex has started, and its name.
    start: Arc<(Once, String)>,
    progress: Progress,
}

/// Finishes the vertex of dropped work, with the error text that clients show as `CANCELED`.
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

    /// Runs `work` as this vertex, and finishes the vertex with its result.
    pub(crate) async fn during<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.during_cached(Box::pin(work.map_ok(|result| (result, false))))
            .await
    }

    /// Like [`Self::during`], for work that also returns whether its result was cached.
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

    /// Returns a progress listener for a pull or a push.
    pub(crate) fn transfers(&self) -> images::Progress {
        let own = self.clone();
        images::Progress::new(move |message| {
            own.send(Event::Transfer {
                vertex: own.id,
                message,
            })
        })
    }

    /// Finishes the vertex according to `result`, and returns `result`.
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
