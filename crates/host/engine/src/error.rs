//! Error types, one per operation.

use std::io;
use std::path::PathBuf;

/// The engine cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The networks' files or the kernel's networking cannot be used.
    #[error("cannot open the networks of this host")]
    Networks(#[from] crate::NetworkError),
    /// A directory cannot be created or read.
    #[error("cannot use the directory {path}")]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The cause.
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
    #[error("cannot connect to or start the container supervisor")]
    Supervisor(#[from] sandbox::ConnectError),
    /// The supervisor did not list its containers.
    #[error("cannot list the supervisor's containers")]
    List(#[from] sandbox::ClientError),
}

/// No container was found.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FindError {
    /// Docker's text.
    #[error("No such container: {0}")]
    NotFound(String),
    /// The container's record cannot be read, so it is left untouched.
    #[error(
        "the record of container {0} cannot be read, so the container is left alone: see the daemon's log for the cause and how to \
         restore it"
    )]
    Unreadable(String),
    /// Several IDs have this prefix.
    #[error("container ID {prefix} is ambiguous ({count} matches found): give more of its digits")]
    Ambiguous {
        /// The given prefix.
        prefix: String,
        /// The number of matching containers.
        count: usize,
    },
}

/// A container could not be created. Nothing is left behind.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    /// The network configuration cannot be applied.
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
        /// The ID of the container that has the name.
        id: String,
    },
    /// The image is not available locally.
    #[error(transparent)]
    Image(#[from] images::LookupError),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A volume is unavailable.
    #[error(transparent)]
    Volume(#[from] VolumeError),
    /// An I/O error on this host.
    #[error("cannot create the container's files: {path}")]
    Files {
        /// The affected path.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The record could not be written.
    #[error("cannot save the container's record: {0}")]
    Record(String),
}

impl CreateError {
    /// Whether retrying is pointless.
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

/// A volume could not be created, found, mounted or removed.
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
    /// The name or the options are invalid.
    #[error("{0}")]
    Invalid(String),
    /// The driver is not `local`, the only one available.
    #[error(
        "error looking up volume plugin {0}: plugin \"{0}\" not found (only the driver local is built in)"
    )]
    Driver(String),
    /// An I/O error on this host.
    #[error("cannot use the files of a volume: {path}")]
    Files {
        /// The affected path.
        path: PathBuf,
        /// The cause.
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
        /// The cause.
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
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// An image mount is unavailable.
    #[error("cannot mount '/{subpath}' of the image {image}")]
    Image {
        /// The image's name.
        image: String,
        /// The subpath.
        subpath: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A subpath of the volume is inaccessible.
    #[error("cannot access the subpath '{subpath}' of the volume '{name}'")]
    Subpath {
        /// The volume.
        name: String,
        /// The subpath.
        subpath: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

/// A container did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The container cannot be connected to its networks.
    #[error("failed to set up container networking: {0}")]
    Network(crate::NetworkError),
    /// The container was not found.
    #[error(transparent)]
    Find(#[from] FindError),
    /// Docker's text.
    #[error("cannot start a paused container, try unpause instead")]
    Paused,
    /// Docker's text.
    #[error("container is marked for removal and cannot be started")]
    Removing,
    /// The container is managed and has already run once.
    #[error("container {0} has already run; it cannot be started again")]
    AlreadyRan(String),
    /// Its layers are gone.
    #[error("the layers of container {id} are gone")]
    Layers {
        /// Which container.
        id: String,
        /// The cause.
        #[source]
        source: images::LookupError,
    },
    /// Its secrets and configs were in the memory of an earlier daemon, or never given.
    #[error(
        "the secrets and configs of container {0} are not in memory: it has to be prepared again"
    )]
    NotInjected(String),
    /// A volume that it writes to lacks its lease. A retry may succeed.
    #[error(
        "{0}: try again when this host reaches the swarm's leader or all of the volume's standbys"
    )]
    NoLease(String),
    /// One of its volumes is unavailable.
    #[error(transparent)]
    Volume(#[from] VolumeError),
    /// The command could not be executed.
    #[error("{message}")]
    Failed {
        /// The reason, in Docker's wording.
        message: String,
        /// Docker's exit code.
        exit_code: i32,
    },
    /// The supervisor was lost. A retry may succeed.
    #[error("cannot send the start request to the supervisor: {0}")]
    Supervisor(sandbox::ClientError),
}

impl StartError {
    /// The exit code to record in the container's state.
    pub fn exit_code(&self) -> i32 {
        match self {
            StartError::Failed { exit_code, .. } => *exit_code,
            _ => crate::record::EXIT_NOT_STARTED,
        }
    }
}

/// A container could not be restarted.
#[derive(Debug, thiserror::Error)]
pub enum RestartError {
    /// The container was not found.
    #[error(transparent)]
    Find(#[from] FindError),
    /// The container could not be stopped.
    #[error(transparent)]
    Stop(#[from] StopError),
    /// The container could not be started.
    #[error(transparent)]
    Start(#[from] StartError),
}

/// A container could not be paused or unpaused. The texts are Docker's.
#[derive(Debug, thiserror::Error)]
pub enum PauseError {
    /// The container was not found.
    #[error(transparent)]
    Find(#[from] FindError),
    /// It has no processes.
    #[error("container {0} is not running")]
    NotRunning(String),
    /// The container is restarting.
    #[error("Container {0} is restarting, wait until the container is running")]
    Restarting(String),
    /// The container is already paused.
    #[error("Container {0} is already paused")]
    Paused(String),
    /// The container is not paused.
    #[error("Container {0} is not paused")]
    NotPaused(String),
    /// The container is paused for lack of a lease.
    #[error("Container {0} stays paused, because {why}", why = crate::record::NO_LEASE)]
    NoLease(String),
    /// The request to the supervisor failed.
    #[error(transparent)]
    Supervisor(#[from] sandbox::ClientError),
}

/// A container could not be signalled or stopped.
#[derive(Debug, thiserror::Error)]
pub enum StopError {
    /// The container was not found.
    #[error(transparent)]
    Find(#[from] FindError),
    /// Docker's text.
    #[error("container {0} is not running")]
    NotRunning(String),
    /// The supervisor did not accept the request. A retry may succeed.
    #[error("the container cannot be signalled")]
    Supervisor(#[from] sandbox::ClientError),
    /// The processes did not exit after SIGKILL.
    #[error("the processes of container {0} did not exit after being killed")]
    StillRuns(String),
}

/// A container could not be removed.
#[derive(Debug, thiserror::Error)]
pub enum RemoveError {
    /// The container was not found.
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
    /// The removal could not be persisted.
    #[error("cannot record the container's removal: {0}")]
    Record(String),
}

/// Logs cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// There is no such container.
    #[error(transparent)]
    Find(#[from] FindError),
    /// The log driver stores nothing.
    #[error("configured logging driver does not support reading")]
    Unreadable,
    /// A file cannot be read.
    #[error("cannot read the log {path}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
}
