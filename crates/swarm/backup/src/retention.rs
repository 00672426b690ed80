//! The names of scheduled backups, and which of them are pruned.

/// The form of the time in a name; `0` stands for any digit.
const TIME: &str = "00000000T000000Z";
const ENDING: &str = ".age";
/// What the names of all backups begin with.
pub(crate) const START: &str = "starling-";

/// What the names of a cluster's backups begin with.
pub(crate) fn prefix(cluster: &str) -> String {
    format!("{START}{cluster}-")
}

/// The name of the backup that was due at this Unix time. Names sort by time.
pub fn file_name(cluster: &str, seconds: i64) -> String {
    let (year, month, day, hour, minute, second) = notation::time::civil(seconds);
    let prefix = prefix(cluster);
    format!("{prefix}{year:04}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z{ENDING}")
}

fn is_scheduled(cluster: &str, name: &str) -> bool {
    let time = name.strip_prefix(&prefix(cluster));
    let fits = |(has, form): (u8, u8)| has == form || (form == b'0' && has.is_ascii_digit());
    time.and_then(|rest| rest.strip_suffix(ENDING))
        .is_some_and(|time| time.len() == TIME.len() && time.bytes().zip(TIME.bytes()).all(fits))
}

/// The cluster whose scheduled backup has this name.
pub(crate) fn cluster_of(name: &str) -> Option<&str> {
    let (cluster, _) = name.strip_prefix(START)?.rsplit_once('-')?;
    (!cluster.contains('/') && is_scheduled(cluster, name)).then_some(cluster)
}

/// The names to delete so that `keep` remain. `verified` always remains. It is the newest, so a later name comes from
/// a clock that was ahead, and goes first: it would otherwise pass for the newest backup.
pub(crate) fn expired(
    cluster: &str,
    mut names: Vec<String>,
    verified: &str,
    keep: usize,
) -> Vec<String> {
    names.retain(|name| name != verified && is_scheduled(cluster, name));
    names.sort_by_cached_key(|name| (name.as_str() < verified, name.clone()));
    names.truncate(names.len().saturating_sub(keep.saturating_sub(1)));
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_oldest_of_this_cluster_expire() {
        let ours = |hour: i64| file_name("abc", hour * 3600);
        assert_eq!(ours(25), "starling-abc-19700102T010000Z.age");
        let mut names = [4, 1, 3, 2].map(ours).to_vec();
        names.extend([file_name("other", 0), format!("{}.new", ours(0))]);
        names.extend(["starling-abc-before-upgrade.age", "notes"].map(String::from));
        let expired = |verified, keep| expired("abc", names.clone(), &ours(verified), keep);
        assert_eq!(expired(4, 2), [1, 2].map(ours));
        assert_eq!(expired(1, 1), [2, 3, 4].map(ours));
        assert_eq!(expired(4, 9), [""; 0]);
        assert_eq!(expired(3, 3), [4].map(ours), "named in the future");
        assert_eq!(expired(1, 3), [2].map(ours), "the clock is behind");
    }
}
