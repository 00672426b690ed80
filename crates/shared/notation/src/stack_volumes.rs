//! Where the volumes of a stack come from, and the names that `--protect` gives them.
//!
//! `migrate` and users fill volumes under these names before any service mounts them, so the names are a stored format.
//! Only this module reads an origin from a name.

use crate::path::absolute;

/// The longest part of a name that a path gives, in bytes. With the stack's name and the suffix of a retired copy, it must
/// fit a file name.
const MAX_PATH_BYTES: usize = 96;

/// What a volume stands for in the Compose files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// A volume that they name.
    #[default]
    Named,
    /// The directory with this path.
    Directory(String),
    /// An anonymous volume.
    Anonymous {
        /// The name of its service in the swarm.
        service: String,
        /// Its absolute path in that service.
        target: String,
    },
}

impl Origin {
    /// The origin of a volume that `service` mounts at `target`. `directory` is the mount's
    /// [label](crate::mounts::DIRECTORY_LABEL), if it has that.
    pub fn of_mount(
        volume: &str,
        (service, target): (&str, &str),
        directory: Option<&str>,
    ) -> Origin {
        if let Some(path) = directory {
            return Origin::Directory(path.into());
        }
        let target = absolute("/", target);
        // The name of a `pre_start` job begins with that of its service.
        let owner = volume.strip_suffix(&anonymous_suffix(&target));
        match owner.filter(|it| service.starts_with(it)) {
            Some(owner) => Origin::Anonymous {
                service: owner.into(),
                target,
            },
            None => Origin::Named,
        }
    }

    /// The origin of a volume that the stack has never mounted. `services` are the names of its services in the swarm.
    /// Returns `None` for a retired copy, which no service may get.
    pub fn of_name<'a>(
        volume: &str,
        stack: &str,
        mut services: impl Iterator<Item = &'a str>,
    ) -> Option<Origin> {
        if volume.contains(".retired-") {
            return None;
        }
        let decoded = |path: &str| path.replace('.', "/");
        let anonymous = services.find_map(|service| {
            let path = volume.strip_prefix(service)?.strip_prefix(".at.")?;
            // A name with a hash lacks a part of its path.
            (!path.contains("..")).then(|| Origin::Anonymous {
                service: service.into(),
                target: format!("/{}", decoded(path)),
            })
        });
        let directory = volume.strip_prefix(&directory_prefix(stack));
        let directory = directory.map(|path| Origin::Directory(decoded(path)));
        Some(anonymous.or(directory).unwrap_or_default())
    }
}

/// The volume of a directory of data. `path` is relative to the project's directory: `data/db`, `../shared`, or `.`.
/// It may also begin with `~`, or be an absolute path of the hosts.
pub fn directory_volume(stack: &str, path: &str) -> String {
    directory_prefix(stack) + &encoded(path)
}

fn directory_prefix(stack: &str) -> String {
    format!("{stack}_dir.")
}

/// The volume that replaces the anonymous one at the absolute path `target`. `service` is the key in the file.
pub fn anonymous_volume(stack: &str, service: &str, target: &str) -> String {
    format!(
        "{stack}_{service}{}",
        anonymous_suffix(&absolute("/", target))
    )
}

fn anonymous_suffix(target: &str) -> String {
    format!(".at.{}", encoded(&target[1..]))
}

/// FNV-1a, because its result never changes.
pub fn hash(path: &str) -> u64 {
    let hash = (path.bytes()).fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    });
    (hash >> 32) ^ (hash & 0xffff_ffff)
}

/// A relative path as part of a name. Different paths give different results.
pub fn encoded(path: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_/".contains(it);
    if path.len() <= MAX_PATH_BYTES && path.chars().all(is_plain) {
        return path.replace('/', ".");
    }
    let readable = path.chars().filter(|it| is_plain(*it));
    let readable = String::from_iter(readable.take(MAX_PATH_BYTES));
    let readable = readable.trim_matches('/').replace('/', ".");
    // No plain path gives two dots in a row.
    format!("{readable}..{:08x}", hash(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn anonymous(target: &str) -> Origin {
        Origin::Anonymous {
            service: "shop_db".into(),
            target: target.into(),
        }
    }

    #[test]
    fn a_mount_tells_the_origin_of_any_path() {
        let volume = anonymous_volume("shop", "db", "/root/.cache/");
        for (user, expected) in [
            (("shop_db", "/root/.cache/"), anonymous("/root/.cache")),
            (("shop_db-pre-1", "/root/.cache"), anonymous("/root/.cache")),
            (("shop_web", "/root/.cache"), Origin::Named),
            (("shop_db", "/other"), Origin::Named),
        ] {
            assert_eq!(Origin::of_mount(&volume, user, None), expected, "{user:?}");
        }
        let labelled = Origin::of_mount("shop_dir.at.x", ("shop_dir", "/x"), Some("./at/x"));
        assert_eq!(labelled, Origin::Directory("./at/x".into()));
    }

    #[test]
    fn a_name_tells_it_only_if_it_has_the_whole_path() {
        let hashed = anonymous_volume("shop", "db", "/root/.cache");
        for (volume, expected) in [
            ("shop_db.at.var.lib", Some(anonymous("/var/lib"))),
            ("shop_dir.a.at.x", Some(Origin::Directory("a/at/x".into()))),
            ("shop_db.at.var.retired-1", None),
            ("shop_web.at.var", Some(Origin::Named)),
            ("shop_test_dir.a", Some(Origin::Named)),
            (&hashed, Some(Origin::Named)),
        ] {
            let found = Origin::of_name(volume, "shop", ["shop_db"].into_iter());
            assert_eq!(found, expected, "{volume}");
        }
    }
}
