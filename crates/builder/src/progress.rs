//! What a build tells while it runs. A vertex is a piece of work with a line of its own on the client's screen.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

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
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let id = NEXT.fetch_add(1, Ordering::Relaxed);
        self.send(Event::Started {
            vertex: id,
            name: name.into(),
        });
        Vertex {
            id,
            progress: self.clone(),
        }
    }
}

/// Where a piece of work tells of itself. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Vertex {
    id: VertexId,
    progress: Progress,
}

impl Vertex {
    pub(crate) fn log(&self, stderr: bool, data: impl Into<Bytes>) {
        self.progress.send(Event::Log {
            vertex: self.id,
            stderr,
            data: data.into(),
        });
    }

    /// See [`Event::Status`].
    pub(crate) fn status(&self, id: &str, current: u64, total: Option<u64>, done: bool) {
        self.progress.send(Event::Status {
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
        self.progress.send(Event::Warning {
            vertex: self.id,
            warning,
        });
    }

    /// For a pull or a push.
    pub(crate) fn transfers(&self) -> images::Progress {
        let Self { id, progress } = self.clone();
        images::Progress::new(move |message| {
            progress.send(Event::Transfer {
                vertex: id,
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
        self.progress.send(Event::Finished {
            vertex: self.id,
            cached,
            error,
        });
    }
}
