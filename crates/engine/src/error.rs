//! What can go wrong, one enum per operation.

use std::io;
use std::path::PathBuf;

/// The engine cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Their files or the kernel's network cannot be used.
    #[error("cannot open the networks of this host")]
    Networks(#[from] crate::NetworkError),
    /// A directory cannot be made or read.
    #[error("cannot use the directory {path}")]
    Directory {
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The directories of the containers cannot be read.
    #[error("cannot read the containers")]
    Containers(#[source] io::Error),
    /// The directories of the volumes cannot be read.
    #[error("cannot read the volumes")]
    Volumes(#[source] io::Error),
    /// There is no supervisor.
    #[error("the supervisor of containers cannot be had")]
    Supervisor(#[from] sandbox::ConnectError),
    /// The supervisor did not say what runs.
    #[error("the supervisor does not say which containers run")]
    List(#[from] sandbox::ClientError),
}

/// No container was found.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FindError {
    /// Docker's text.
    #[error("No such container: {0}")]
    NotFound(String),
    /// It is left alone.
    #[error(
        "the record of container {0} cannot be read, so the container is left alone: the daemon's log says why, and how to \
         have it back"
    )]
    Unreadable(String),
    /// Several ids begin so.
    #[error("container ID {prefix} is ambiguous ({count} matches found): give more of its digits")]
    Ambiguous {
        /// What was given.
        prefix: String,
        /// How many containers it may mean.
        count: usize,
    },
}

/// A container could not be made; nothing of it is left.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    /// It cannot be on networks like that.
    #[error(transparent)]
    Network(#[from] crate::NetworkError),
    /// Docker's text.
    #[error(
        "Conflict. The container name \"/{name}\" is already in use by container \"{id}\". \
         You have to remove (or rename) that container to be able to reuse that name."
    )]
    NameInUse {
        /// The name.
        name: String,
        /// Who has it.
        id: String,
    },
    /// The image is not here.
    #[error(transparent)]
    Image(#[from] images::LookupError),
    /// What is asked for cannot be.
    #[error("{0}")]
    Invalid(String),
    /// A volume cannot be had.
    #[error(transparent)]
    Volume(#[from] VolumeError),
    /// This host could not.
    #[error("cannot make the files of the container: {path}")]
    Files {
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// It could not be written down.
    #[error("cannot write the container down: {0}")]
    Record(String),
}

impl CreateError {
    /// Trying again is of no use.
    pub fn is_permanent(&self) -> bool {
        let passing = matches!(
            self,
            CreateError::Files { .. }
                | CreateError::Record(_)
                | CreateError::Volume(VolumeError::Files { .. })
        );
        !passing
    }
}

/// A volume could not be made, found, mounted or removed.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    /// Docker's text.
    #[error("get {0}: no such volume")]
    NotFound(String),
    /// Docker's text.
    #[error("remove {name}: volume is in use - [{users}]")]
    InUse {
        /// The volume.
        name: String,
        /// Ids of containers.
        users: String,
    },
    /// The name or the options are not right.
    #[error("{0}")]
    Invalid(String),
    /// Only `local` is there.
    #[error(
        "error looking up volume plugin {0}: plugin \"{0}\" not found (only the driver local is built in)"
    )]
    Driver(String),
    /// This host could not.
    #[error("cannot use the files of a volume: {path}")]
    Files {
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Its device cannot be mounted. The options are not shown: they may hold passwords.
    #[error("error while mounting volume '{name}': failed to mount local volume: {device}")]
    Mount {
        /// The volume.
        name: String,
        /// Its device.
        device: String,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The image's content cannot be copied.
    #[error("cannot copy the image's {target} to the volume '{name}'")]
    Copy {
        /// The volume.
        name: String,
        /// Where it is to be mounted.
        target: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// An image that is mounted like one cannot be had.
    #[error("cannot mount '/{subpath}' of the image {image}")]
    Image {
        /// Its name.
        image: String,
        /// The part.
        subpath: String,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// A part of it cannot be had.
    #[error("cannot access the subpath '{subpath}' of the volume '{name}'")]
    Subpath {
        /// The volume.
        name: String,
        /// The part.
        subpath: String,
        /// Why.
        #[source]
        source: io::Error,
    },
}

/// A container did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// It cannot come to its networks.
    #[error("failed to set up container networking: {0}")]
    Network(crate::NetworkError),
    /// There is none.
    #[error(transparent)]
    Find(#[from] FindError),
    /// Docker's text.
    #[error("cannot start a paused container, try unpause instead")]
    Paused,
    /// Docker's text.
    #[error("container is marked for removal and cannot be started")]
    Removing,
    /// It is managed, and has had its one run.
    #[error("container {0} has already run; it cannot be started again")]
    AlreadyRan(String),
    /// Its layers are gone.
    #[error("the layers of container {id} are gone")]
    Layers {
        /// Which container.
        id: String,
        /// Why.
        #[source]
        source: images::LookupError,
    },
    /// Its secrets and configs were in the memory of an earlier daemon, or never given.
    #[error(
        "the secrets and configs of container {0} are not in memory: it has to be prepared again"
    )]
    NotInjected(String),
    /// One of its volumes cannot be had.
    #[error(transparent)]
    Volume(#[from] VolumeError),
    /// Its program does not run, in Docker's words.
    #[error("{message}")]
    Failed {
        /// Why.
        message: String,
        /// Docker's exit code.
        exit_code: i32,
    },
    /// The supervisor was lost meanwhile; trying again is of use.
    #[error("the container's start could not be asked for: {0}")]
    Supervisor(sandbox::ClientError),
}

impl StartError {
    /// What the container's state says of it.
    pub fn exit_code(&self) -> i32 {
        match self {
            StartError::Failed { exit_code, .. } => *exit_code,
            _ => crate::record::EXIT_NOT_STARTED,
        }
    }
}

/// An error's text with those of its causes, each once.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let mut message = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| cause.source()) {
        let text = cause.to_string();
        if !message.contains(&text) {
            message = format!("{message}: {text}");
        }
    }
    message
}

/// A container could not be restarted.
#[derive(Debug, thiserror::Error)]
pub enum RestartError {
    /// There is none.
    #[error(transparent)]
    Find(#[from] FindError),
    /// It still runs.
    #[error(transparent)]
    Stop(#[from] StopError),
    /// It does not run.
    #[error(transparent)]
    Start(#[from] StartError),
}

/// A container could not be paused or unpaused. The texts are Docker's.
#[derive(Debug, thiserror::Error)]
pub enum PauseError {
    /// There is none.
    #[error(transparent)]
    Find(#[from] FindError),
    /// It has no processes.
    #[error("container {0} is not running")]
    NotRunning(String),
    /// It is between two runs.
    #[error("Container {0} is restarting, wait until the container is running")]
    Restarting(String),
    /// There is nothing to freeze.
    #[error("Container {0} is already paused")]
    Paused(String),
    /// There is nothing to thaw.
    #[error("Container {0} is not paused")]
    NotPaused(String),
    /// The supervisor could not.
    #[error(transparent)]
    Supervisor(#[from] sandbox::ClientError),
}

/// A container could not be signalled or stopped.
#[derive(Debug, thiserror::Error)]
pub enum StopError {
    /// There is none.
    #[error(transparent)]
    Find(#[from] FindError),
    /// Docker's text.
    #[error("container {0} is not running")]
    NotRunning(String),
    /// The supervisor did not take the request; trying again is of use.
    #[error("the container cannot be signalled")]
    Supervisor(#[from] sandbox::ClientError),
    /// The kernel did not end its processes.
    #[error("the processes of container {0} do not end although they were killed")]
    StillRuns(String),
}

/// A container could not be removed.
#[derive(Debug, thiserror::Error)]
pub enum RemoveError {
    /// There is none.
    #[error(transparent)]
    Find(#[from] FindError),
    /// Docker's text.
    #[error(
        "cannot remove container \"/{name}\": container is {state}: stop the container before removing or force remove"
    )]
    Up {
        /// Its name.
        name: String,
        /// Running or restarting.
        state: &'static str,
    },
    /// Docker's text.
    #[error("cannot remove container \"/{0}\": container is paused and must be unpaused first")]
    Paused(String),
    /// Docker's text, which clients look for.
    #[error("removal of container {0} is already in progress")]
    InProgress(String),
    /// It could not be stopped by force.
    #[error(transparent)]
    Stop(#[from] StopError),
    /// The removal could not be written down.
    #[error("cannot forget the container: {0}")]
    Record(String),
}

/// Logs cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// There is no such container.
    #[error(transparent)]
    Find(#[from] FindError),
    /// Its driver keeps nothing.
    #[error("configured logging driver does not support reading")]
    Unreadable,
    /// A file cannot be read.
    #[error("cannot read the log {path}")]
    Read {
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
}
