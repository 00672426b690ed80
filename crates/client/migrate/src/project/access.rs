//! Decides from owners and modes who can read files. No I/O.
//!
//! Docker's archive shows a directory that its root cannot list as an empty one, and it has no ACLs.

use super::layout::{Data, Origin, is_within, relative, service_of};
use crate::decide::archive::{Contents, Member};
use crate::report::{Level, Report};
use api_types::container::Summary;
use api_types::usage::Top;
use std::collections::BTreeSet;

/// The arguments of `ps` whose output [`User::all_of`] reads.
pub(super) const PS_ARGS: &str = "-o pid,uid,gid,supgid";
/// The bit of a class in a mode that allows reading.
pub(super) const READ: u32 = 4;
/// The one that allows looking a name up in a directory.
const SEARCH: u32 = 1;
/// The user that a share makes of root.
const NOBODY: u64 = 65534;

/// The identity of a process.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct User {
    pub(super) uid: u64,
    pub(super) groups: BTreeSet<u64>,
}

impl User {
    pub(super) fn all_of(top: &Top) -> BTreeSet<User> {
        if top.titles != ["PID", "UID", "GID", "SUPGID"] {
            return BTreeSet::new();
        }
        let user = |row: &Vec<String>| {
            let groups = row.get(2..)?.iter().flat_map(|it| it.split(','));
            Some(User {
                uid: row.get(1)?.parse().ok()?,
                groups: groups.filter_map(|it| it.parse().ok()).collect(),
            })
        };
        top.processes.iter().filter_map(user).collect()
    }

    pub(super) fn can_read(&self, member: &Member) -> bool {
        let class = match (member.uid == self.uid, self.groups.contains(&member.gid)) {
            (true, _) => member.mode >> 6,
            (false, true) => member.mode >> 3,
            (false, false) => member.mode,
        };
        let needed = if member.is_directory { SEARCH } else { READ };
        self.uid == 0 || class & needed != 0
    }
}

/// A directory that may have files which the archive lacks.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Doubt {
    pub(super) path: Vec<u8>,
    /// Whether it is listed by whoever can look a name up in it.
    pub(super) lookup_tells: bool,
}

/// The directories that look empty, and that not everybody may list.
pub(super) fn doubts(contents: &Contents) -> Vec<Doubt> {
    let is_empty = |path: &[u8]| contents.below(path).next().is_none();
    // Root has its rights there if it has read what is closed to others.
    let is_privileged = contents.members.iter().any(|(path, it)| {
        it.mode & (READ << 3 | READ) == 0 && it.uid != NOBODY && (it.size > 0 || !is_empty(path))
    });
    let closed = contents.members.iter().filter(|(path, it)| {
        it.is_directory && it.mode & (READ | SEARCH) != READ | SEARCH && is_empty(path)
    });
    let doubt = |(path, it): (&Vec<u8>, &Member)| Doubt {
        path: path.clone(),
        lookup_tells: is_privileged || it.mode & SEARCH == 0,
    };
    closed.map(doubt).collect()
}

/// Names what the processes of a container could not read in the copy. If they read it today, an ACL or a share allows that.
/// Returns the targets of the mounts that none of them could enter.
pub(super) fn unreadable(
    (container, users): (&Summary, &BTreeSet<User>),
    (data, contents): (&Data, &Contents),
    report: &mut Report,
) -> Vec<(String, String)> {
    let (mut closed, has_root) = (Vec::new(), users.iter().any(|it| it.uid == 0));
    let others = Vec::from_iter(users.iter().filter(|it| it.uid != 0));
    let Some(User { uid, .. }) = others.first() else {
        return closed;
    };
    for mount in &container.mounts {
        let part = match &data.origin {
            Origin::Volume(name) if *name == mount.name => String::new(),
            Origin::Path(path) if mount.kind == "bind" && is_within(&mount.source, path) => {
                relative(path, &mount.source)
            }
            _ => continue,
        };
        let part = crate::decide::archive::relative(part.as_bytes());
        let is_closed = |it: &(&Vec<u8>, &Member)| {
            !it.0.starts_with(b"lost+found") && !others.iter().any(|user| user.can_read(it.1))
        };
        let top = contents.members.get_key_value(&part).filter(is_closed);
        // A process of root reads keys for its workers.
        let inside = || match has_root {
            true => None,
            false => contents.below(&part).find(is_closed),
        };
        let Some((path, member)) = top.or_else(inside) else {
            continue;
        };
        let text = format!(
            "its user {uid} could not read ./{} in volume {}, which has the owner {}:{} and the mode {:o}. The copy has no ACLs and no rules of a share: if the service needs it, change that owner or mode",
            String::from_utf8_lossy(path),
            data.name,
            member.uid,
            member.gid,
            member.mode
        );
        match top.is_some() && !has_root {
            true => closed.push((mount.destination.clone(), text)),
            false => {
                let object = format!("service {}", service_of(container));
                report.add(Level::Step, &object, text);
            }
        }
    }
    closed
}
