//! What a service of a stack can lose or expose. A deploy asks about each condition once.

use std::collections::BTreeMap;

/// The label of a service with the names of the conditions that were accepted, separated by commas.
pub const ACCEPTED_LABEL: &str = "starling.stack.accepted";

/// A lasting condition of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Its [store](crate::stores) answers before it writes.
    UnsavedWrites,
    /// The same, but its file asks for no persistence, so nobody is asked.
    Cache,
    /// The volumes that its image declares are unknown.
    UnreadImage,
    /// Each of its tasks has anonymous volumes of its own.
    AnonymousVolumes,
    /// A volume binds a directory of its host, and claims to be a share.
    HostDirectory,
    /// It shares a socket with a service that may run on another host.
    SharedSocket,
    /// It writes to a network share, and its replacement may start while it still runs on a host that is cut off.
    SharedWriter,
    /// Several hosts have files in one of its volumes, which thus gets no claim.
    SplitVolume,
    /// Its file asks for another runtime, or for a command before it stops.
    IgnoredKeys,
    /// Its tasks may write files outside of their mounts.
    Files,
    /// Its `env_file` is not the file that `--env-file` names.
    OtherVariables,
    /// A port that it serves with HTTPS is also public without TLS.
    PlainPort,
    /// Its routes come from labels that Traefik may not have served.
    TraefikRoute,
    /// One of its networks is not internal or not encrypted, although the file says so.
    OpenNetwork,
    /// It was scaled from one replica to several, which write to the same protected volume.
    SeveralWriters,
}

impl Condition {
    /// All of them.
    pub const ALL: [Condition; 15] = [
        Condition::UnsavedWrites,
        Condition::Cache,
        Condition::UnreadImage,
        Condition::AnonymousVolumes,
        Condition::HostDirectory,
        Condition::SharedSocket,
        Condition::SharedWriter,
        Condition::SplitVolume,
        Condition::IgnoredKeys,
        Condition::Files,
        Condition::OtherVariables,
        Condition::PlainPort,
        Condition::TraefikRoute,
        Condition::OpenNetwork,
        Condition::SeveralWriters,
    ];

    /// Its name in the label, and after the service's in `--accept`.
    pub fn name(self) -> &'static str {
        match self {
            Condition::UnsavedWrites => "unsaved-writes",
            Condition::Cache => "cache",
            Condition::UnreadImage => "unread-image",
            Condition::AnonymousVolumes => "anonymous-volumes",
            Condition::HostDirectory => "host-directory",
            Condition::SharedSocket => "shared-socket",
            Condition::SharedWriter => "shared-writer",
            Condition::SplitVolume => "split-volume",
            Condition::IgnoredKeys => "ignored-keys",
            Condition::Files => "files",
            Condition::OtherVariables => "other-variables",
            Condition::PlainPort => "plain-port",
            Condition::TraefikRoute => "traefik-route",
            Condition::OpenNetwork => "open-network",
            Condition::SeveralWriters => "several-writers",
        }
    }

    /// Whether these labels of a service list it.
    pub fn is_in(self, labels: &BTreeMap<String, String>) -> bool {
        let listed = labels.get(ACCEPTED_LABEL);
        listed.is_some_and(|all| all.split(',').any(|it| it.trim() == self.name()))
    }

    /// Lists it in these labels.
    pub fn add_to(self, labels: &mut BTreeMap<String, String>) {
        let all = Condition::ALL.into_iter();
        let all = all.filter(|it| *it == self || it.is_in(labels));
        let names = Vec::from_iter(all.map(Condition::name));
        labels.insert(ACCEPTED_LABEL.into(), names.join(","));
    }
}

/// The parameter in which a request lists the [`Risk`]s that it accepts, separated by commas.
pub const ACCEPT: &str = "accept";

/// What a single write can do to protected data. The leader refuses it unless its request accepts that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Risk {
    /// A service of a protected stack loses its protection, or is created without it.
    Unprotected,
    /// See [`Condition::SeveralWriters`].
    SeveralWriters,
    /// A rollback gives a path another volume, or goes back to a spec without protection.
    OtherVolumes,
}

impl Risk {
    /// All of them.
    pub const ALL: [Risk; 3] = [Risk::Unprotected, Risk::SeveralWriters, Risk::OtherVolumes];

    /// Its name in [`ACCEPT`].
    pub fn name(self) -> &'static str {
        match self {
            Risk::Unprotected => "unprotected",
            Risk::SeveralWriters => Condition::SeveralWriters.name(),
            Risk::OtherVolumes => "other-volumes",
        }
    }
}
