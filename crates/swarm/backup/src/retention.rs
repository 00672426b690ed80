//! The names of scheduled backups, and which of them are pruned.

pub(crate) const ENDING: &str = ".age";
/// What the names of all backups begin with.
pub(crate) const START: &str = "starling-";

/// What the names of a cluster's backups begin with.
pub(crate) fn prefix(cluster: &str) -> String {
    format!("{START}{cluster}-")
}

/// The name of the backup that was due at this Unix time. Names sort by time.
pub fn file_name(cluster: &str, seconds: i64) -> String {
    stem(cluster, seconds) + ENDING
}

/// A name without its ending.
pub(crate) fn stem(cluster: &str, seconds: i64) -> String {
    let (year, month, day, hour, minute, second) = notation::time::civil(seconds);
    let prefix = prefix(cluster);
    format!("{prefix}{year:04}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z")
}

/// The cluster and the Unix time in a name that is a [`stem`] with this ending.
pub(crate) fn parse<'a>(name: &'a str, ending: &str) -> Option<(&'a str, i64)> {
    let name = name.strip_suffix(ending)?;
    let (cluster, time) = name.strip_prefix(START)?.rsplit_once('-')?;
    let part = |from: usize, length: usize| time.get(from..from + length);
    let date = [part(0, 4)?, part(4, 2)?, part(6, 2)?].join("-");
    let time = [part(9, 2)?, part(11, 2)?, part(13, 2)?].join(":");
    let (seconds, _) = notation::time::parse(&format!("{date}T{time}Z"))?;
    (!cluster.contains('/') && stem(cluster, seconds) == name).then_some((cluster, seconds))
}

/// Returns the names to delete so that `keep` backups remain. `verified` is the backup that was just made, and always
/// remains. A name that sorts after it comes from a clock that was ahead. Such a backup is deleted first, because it would
/// otherwise be taken for the newest.
pub(crate) fn expired(
    cluster: &str,
    mut names: Vec<String>,
    verified: &str,
    keep: usize,
) -> Vec<String> {
    let is_ours = |name: &str| parse(name, ENDING).is_some_and(|(owner, _)| owner == cluster);
    names.retain(|name| name != verified && is_ours(name));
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
        names.push(stem("abc", 0) + ".copy.age");
        let expired = |verified, keep| expired("abc", names.clone(), &ours(verified), keep);
        assert_eq!(expired(4, 2), [1, 2].map(ours));
        assert_eq!(expired(1, 1), [2, 3, 4].map(ours));
        assert_eq!(expired(4, 9), [""; 0]);
        assert_eq!(expired(3, 3), [4].map(ours), "named in the future");
        assert_eq!(expired(1, 3), [2].map(ours), "the clock is behind");
    }
}
