//! What a service of a protected stack can lose although it is protected. A deploy asks about each condition once.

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
}

impl Condition {
    /// All of them.
    pub const ALL: [Condition; 6] = [
        Condition::UnsavedWrites,
        Condition::Cache,
        Condition::UnreadImage,
        Condition::AnonymousVolumes,
        Condition::HostDirectory,
        Condition::SharedSocket,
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
