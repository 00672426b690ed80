//! What uses most of the data root's disk, and the commands that free it.

use super::size;
use engine::contents::size_below;
use engine::{Engine, VolumeView};
use model::volume::copies::RETIRED_LABEL;
use std::cmp::Reverse;

/// The users that a problem names. With their commands, they fit the length of a remedy.
const NAMED: usize = 3;
/// A user of less than this part of the used bytes is not worth deleting.
const MIN_DIVISOR: u64 = 50;

/// Something that takes space.
#[derive(Debug)]
pub(super) struct User {
    bytes: u64,
    what: String,
    remedy: String,
}

/// Visits all files of the data root. Returns nothing if the disk cannot be measured.
pub(super) async fn largest(engine: &Engine) -> Vec<User> {
    let engine = engine.clone();
    let measure = move || {
        let disk = nix::sys::statvfs::statvfs(&engine.config().data_root).ok()?;
        let blocks = disk.blocks().saturating_sub(disk.blocks_free());
        let used = blocks.saturating_mul(disk.fragment_size());
        Some(select(all(&engine), used))
    };
    let measured = isolation::plain::spawn_blocking(measure).await;
    measured.ok().flatten().unwrap_or_default()
}

fn all(engine: &Engine) -> Vec<User> {
    let mut users = Vec::new();
    let mut add = |bytes, (what, remedy)| {
        users.push(User {
            bytes,
            what,
            remedy,
        });
    };
    for view in engine.list() {
        let (config, places) = (&view.record.config, engine.places(&view.record.id));
        let name = &config.name;
        let removal = format!("`starling rm --force {name}`");
        // A task that is stopped loses its files. An update would not stop it on a full disk.
        let remedy = match config.managed {
            true => format!("`starling stop {name}`"),
            false => removal.clone(),
        };
        let layer = size_below(&places.root.join("upper"));
        add(layer, (format!("the files of container {name}"), remedy));
        let log = format!("the log of container {name}");
        add(size_below(&places.files), (log, removal));
    }
    for view in engine.volumes() {
        if let Some(usage) = engine.volume_usage(&view.volume.name) {
            add(usage.bytes, of_volume(engine, &view));
        }
    }
    // Copies that cannot be listed count as other files.
    let standbys = engine.standby_copies().unwrap_or_default();
    let standbys = standbys.iter().filter_map(|it| it.snapshot.as_ref());
    let pause = format!(
        "`starling node update --availability pause {}` gives them to other nodes",
        engine::host::hostname()
    );
    let bytes = standbys.map(|it| it.bytes).sum();
    add(bytes, ("standby copies".into(), pause));
    // The two share their layers.
    let stores = ["images", "builder"].map(|it| size_below(&engine.config().data_root.join(it)));
    let prune = "`starling image prune --all` and `starling builder prune`";
    let images = "images and the build cache";
    add(stores.iter().sum(), (images.into(), prune.into()));
    users
}

fn of_volume(engine: &Engine, VolumeView { volume, users }: &VolumeView) -> (String, String) {
    let name = &volume.name;
    let owner = volume.owner.as_ref().and_then(|id| engine.inspect(id).ok());
    let removal = format!("`starling volume rm {name}`, if its data is not needed");
    match owner {
        Some(owner) => {
            let owner = &owner.record.config.name;
            (
                format!("an anonymous volume of container {owner}"),
                format!("`starling rm --force --volumes {owner}`, if its data is not needed"),
            )
        }
        None if volume.labels.contains_key(RETIRED_LABEL) => {
            (format!("the old copy {name}"), removal)
        }
        None if users.is_empty() => (format!("volume {name}"), removal),
        None => (
            format!("volume {name}"),
            "delete files in it, or see `starling volume move --help`".into(),
        ),
    }
}

/// The largest of `users`. What they leave of the `used` bytes counts as one more, so that a small volume is not blamed
/// for the files of another program.
fn select(mut users: Vec<User>, used: u64) -> Vec<User> {
    let bytes = (users.iter()).fold(used, |left, it| left.saturating_sub(it.bytes));
    users.push(User {
        bytes,
        what: "other files on the disk".into(),
        remedy: "`du -x` finds them".into(),
    });
    users.retain(|it| it.bytes > used / MIN_DIVISOR);
    users.sort_by_key(|it| Reverse(it.bytes));
    users.truncate(NAMED);
    users
}

/// The end of a remedy, if there are any users.
pub(super) fn describe(users: &[User]) -> Option<String> {
    let one = |it: &User| format!("{} ({}: {})", it.what, size(it.bytes), it.remedy);
    let list = Vec::from_iter(users.iter().map(one)).join(", ");
    (!users.is_empty()).then(|| format!("most is used by {list}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(sizes: &[u64], used: u64) -> Option<String> {
        let user = |bytes: &u64| User {
            bytes: *bytes,
            what: format!("u{bytes}"),
            remedy: "rm".into(),
        };
        describe(&select(sizes.iter().map(user).collect(), used))
    }

    #[test]
    fn the_largest_users_are_named_first() {
        assert_eq!(
            named(&[100, 400, 200, 300], 1000).unwrap(),
            "most is used by u400 (400B: rm), u300 (300B: rm), u200 (200B: rm)"
        );
        assert_eq!(named(&[0], 0), None);
    }

    #[test]
    fn a_small_user_is_not_blamed_for_the_files_of_other_programs() {
        assert_eq!(
            named(&[10], 1000).unwrap(),
            "most is used by other files on the disk (990B: `du -x` finds them)"
        );
    }
}
