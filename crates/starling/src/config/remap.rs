//! `userns-remap`: resolves a user name to its subordinate ID ranges.

use anyhow::{Context, bail};
use sandbox::IdRange;

/// The user that `default` refers to, as in Docker.
const DEFAULT_USER: &str = "dockremap";
/// The first ID and the count, if that user has no range. They are above the IDs that useradd and systemd allocate, and
/// below 2^31, which some programs treat as negative.
const DEFAULT_RANGE: (u32, u32) = (0x7000_0000, 1 << 24);

/// The IDs for `default`, `USER` or `USER:GROUP`, each given by name or number. `None` for an empty setting.
pub(super) fn ids(setting: &str) -> anyhow::Result<Option<IdRange>> {
    of_files(setting, |path| match std::fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        read => {
            let bytes = read.with_context(|| format!("userns-remap: cannot read {path}"))?;
            Ok(notation::text::decode_lossy(&bytes))
        }
    })
}

fn of_files(
    setting: &str,
    read: impl Fn(&str) -> anyhow::Result<String>,
) -> anyhow::Result<Option<IdRange>> {
    let (user, group) = match setting {
        "" => return Ok(None),
        "default" => (DEFAULT_USER, DEFAULT_USER),
        _ => setting.split_once(':').unwrap_or((setting, setting)),
    };
    let range = |who: &str, accounts: &str, ranges: &str| {
        let accounts = read(accounts)?;
        let account = rows(&accounts).find(|[name, _, id]| *name == who || *id == who);
        let [name, _, id] = account.unwrap_or([who; 3]);
        let text = read(ranges)?;
        let Some([_, first, count]) = rows(&text).find(|row| [name, id].contains(&row[0])) else {
            if setting == "default" {
                return Ok(DEFAULT_RANGE);
            }
            bail!(
                "userns-remap: {ranges} has no ids for '{who}': add a line such as '{who}:231072:65536', or use 'default'"
            );
        };
        match (first.parse::<u32>(), count.parse()) {
            (Ok(first @ 1..), Ok(count @ 1..)) if first.checked_add(count).is_some() => {
                Ok((first, count))
            }
            _ => bail!(
                "userns-remap: '{first}:{count}' of '{who}' in {ranges} must be a first id above 0 and a number of ids"
            ),
        }
    };
    let (uid, users) = range(user, "/etc/passwd", "/etc/subuid")?;
    let (gid, groups) = range(group, "/etc/group", "/etc/subgid")?;
    let count = users.min(groups);
    Ok(Some(IdRange { uid, gid, count }))
}

/// The first three fields of each line.
fn rows(text: &str) -> impl Iterator<Item = [&str; 3]> {
    text.lines().filter_map(|line| {
        let mut fields = line.split(':').map(str::trim);
        Some([fields.next()?, fields.next()?, fields.next()?])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(setting: &str, ranges: &str) -> String {
        let read = |path: &str| match path {
            "/etc/passwd" | "/etc/group" => Ok("ann:x:1000:\n".to_owned()),
            _ => Ok(notation::text::decode_lossy(ranges.as_bytes())),
        };
        match of_files(setting, read) {
            Ok(Some(ids)) => format!("{} {} {}", ids.uid, ids.gid, ids.count),
            Ok(None) => "off".into(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn ranges_are_found_by_name_and_number() {
        assert_eq!(check("", "ann:5:6"), "off");
        assert_eq!(check("default", ""), "1879048192 1879048192 16777216");
        assert_eq!(check("default", "\u{feff}dockremap:7:8\r\n"), "7 7 8");
        assert_eq!(check("1000", "ann:5:6"), "5 5 6");
        assert_eq!(check("ann:bob", "1000:5:6\nbob:20:4"), "5 20 4");
    }

    #[test]
    fn what_would_not_protect_is_refused() {
        assert!(check("bob", "ann:5:6").contains("/etc/subuid has no ids for 'bob'"));
        for wrong in ["ann:0:65536", "ann:5:0", "ann:x:1", "ann:4294967295:2"] {
            assert!(check("ann", wrong).contains("above 0"), "{wrong}");
        }
    }
}
