//! Parsers for labels, environment variables, secrets and other small flag values.

use super::{csv, unsigned};
use api_types::StringMap;
use api_types::container::Ulimit;
use api_types::task::{
    ConfigReference, DiscreteGenericResource, FileTarget, GenericResource, PlacementPreference,
    SecretReference, SpreadOver,
};
use std::collections::BTreeSet;

/// Parses `key=value` or `key`. The key must not be empty.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.trim().is_empty() {
        return Err(format!(
            "invalid value {text:?}: the name before = is empty"
        ));
    }
    Ok((key.to_owned(), value.to_owned()))
}

/// Like [`key_value`], for labels. `$(cat FILE)` keeps the CR of a Windows line ending, which is invisible and matches
/// no constraint, so it is removed with a warning.
pub fn label(text: &str) -> Result<(String, String), String> {
    let label = text.trim_end_matches('\r');
    let pair = key_value(label).map_err(|_| format!("invalid label '{label}': empty name"))?;
    if label != text {
        eprintln!(
            "WARNING: the carriage return at the end of label {} was removed: does it come from a file with Windows line endings?",
            pair.0
        );
    }
    Ok(pair)
}

/// Collects pairs into a map. The last value for a key wins.
pub fn map(pairs: &[(String, String)]) -> StringMap {
    pairs.iter().cloned().collect()
}

/// Parses `KEY=value`. `KEY` alone takes its value from the environment, and is returned unchanged if it is unset.
pub fn env(text: &str) -> Result<String, String> {
    let (key, _) = text.split_once('=').unwrap_or((text, ""));
    if key.is_empty() {
        return Err(format!("invalid environment variable: {text}"));
    }
    if text.contains('=') {
        return Ok(text.to_owned());
    }
    Ok(std::env::var(text).map_or_else(|_| text.to_owned(), |value| format!("{text}={value}")))
}

/// The name in `KEY=value`.
pub(crate) fn env_key(variable: &str) -> &str {
    variable.split_once('=').map_or(variable, |(key, _)| key)
}

/// Keeps only the last value for each name, at the position of that value.
pub fn merge_env(variables: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut merged: Vec<String> = Vec::new();
    for variable in variables {
        merged.retain(|there| env_key(there) != env_key(&variable));
        merged.push(variable);
    }
    merged
}

/// Converts `host:ip` to `ip host`, a line of /etc/hosts.
pub fn host(text: &str) -> Result<String, String> {
    let (name, ip) = text
        .split_once([':', '='])
        .ok_or_else(|| format!("bad format for add-host: {text:?}, expected name:address"))?;
    let bare = ip.trim_start_matches('[').trim_end_matches(']');
    if name.is_empty() {
        return Err(format!("bad format for add-host: {text:?}"));
    }
    if ip != "host-gateway" && bare.parse::<std::net::IpAddr>().is_err() {
        return Err(format!("invalid IP address in add-host: {ip:?}"));
    }
    Ok(format!("{bare} {name}"))
}

/// Parses an IP address.
pub fn ip(text: &str) -> Result<String, String> {
    text.trim()
        .parse::<std::net::IpAddr>()
        .map(|ip| ip.to_string())
        .map_err(|_| format!("IP address is not correctly formatted: {text}"))
}

/// `spread=node.labels.zone`.
pub(crate) fn placement_preference(text: &str) -> Result<PlacementPreference, String> {
    match text.split_once('=') {
        Some(("spread", descriptor)) => Ok(PlacementPreference {
            spread: Some(SpreadOver {
                spread_descriptor: descriptor.to_owned(),
            }),
        }),
        Some((strategy, _)) if !strategy.is_empty() => Err(format!(
            "unsupported placement preference {strategy} (only spread is supported)"
        )),
        _ => Err("placement preference must be of the format \"<strategy>=<arg>\"".to_owned()),
    }
}

/// `KIND=3`.
pub(crate) fn generic_resource(text: &str) -> Result<GenericResource, String> {
    let (kind, value) = text
        .split_once('=')
        .filter(|(kind, _)| !kind.is_empty())
        .ok_or_else(|| format!("invalid generic-resource format `{text}` expected `name=value`"))?;
    let value = value.parse::<i64>().map_err(|_| format!("invalid generic-resource request `{text}`, Named Generic Resources is not supported for service create or update"))?;
    Ok(GenericResource {
        named: None,
        discrete: Some(DiscreteGenericResource {
            kind: kind.to_owned(),
            value,
        }),
    })
}

/// Parses `nofile=1024:2048`. A single number sets both limits, and -1 means unlimited.
pub(crate) fn ulimit(text: &str) -> Result<Ulimit, String> {
    let (name, soft, hard) = notation::ulimit::parse(text)?;
    Ok(Ulimit {
        name: name.to_owned(),
        hard,
        soft,
    })
}

/// Stands for all capabilities.
const ALL: &str = "ALL";
/// Clears the service's list before any other change is applied.
const RESET: &str = "RESET";

/// Normalizes a capability to upper case with the `CAP_` prefix.
fn capability(name: &str) -> String {
    let upper = name.trim().to_ascii_uppercase();
    if upper == ALL || upper == RESET || upper.starts_with("CAP_") {
        upper
    } else {
        format!("CAP_{upper}")
    }
}

/// Updates a container's capability lists as Docker's client does. A capability that is in one list and requested for
/// the other is only removed from the first, which restores the default. Adding wins over dropping. The lists are
/// sorted.
pub(crate) fn change_capabilities(
    added: &mut Vec<String>,
    dropped: &mut Vec<String>,
    add: &[String],
    drop: &[String],
) {
    let set = |names: &[String]| {
        names
            .iter()
            .map(|name| capability(name))
            .collect::<BTreeSet<_>>()
    };
    let (mut now_added, mut now_dropped) = (set(added), set(dropped));
    let (mut add, mut drop) = (set(add), set(drop));
    if add.remove(RESET) {
        now_added.clear();
    }
    if drop.remove(RESET) {
        now_dropped.clear();
    }
    for name in drop.difference(&add) {
        if !now_added.remove(name) {
            now_dropped.insert(name.clone());
        }
    }
    for name in add {
        if !now_dropped.remove(&name) {
            now_added.insert(name);
        }
    }
    let list = |set: BTreeSet<String>| match set.contains(ALL) {
        true => vec![ALL.to_owned()],
        false => set.into_iter().collect(),
    };
    (*added, *dropped) = (list(now_added), list(now_dropped));
}

/// A secret or config as named by a flag, before its ID is resolved.
#[derive(Debug, Clone, PartialEq)]
pub struct FileReference {
    /// The name of the secret or config.
    pub source: String,
    /// The target file in the container.
    pub file: FileTarget,
}

impl FileReference {
    /// Converts to a reference to the secret with this ID.
    pub(crate) fn into_secret(self, id: String) -> SecretReference {
        SecretReference {
            file: Some(self.file),
            secret_id: id,
            secret_name: self.source,
        }
    }

    /// Converts to a reference to the config with this ID.
    pub(crate) fn into_config(self, id: String) -> ConfigReference {
        ConfigReference {
            file: Some(self.file),
            runtime: None,
            config_id: id,
            config_name: self.source,
        }
    }
}

/// `name` or `source=name,target=file,uid=0,gid=0,mode=0444`, for secrets.
pub fn secret(text: &str) -> Result<FileReference, String> {
    file_reference(text, "secret")
}

/// Like [`secret`], for configs.
pub fn config(text: &str) -> Result<FileReference, String> {
    file_reference(text, "config")
}

fn file_reference(text: &str, kind: &str) -> Result<FileReference, String> {
    const DEFAULT_MODE: u32 = 0o444;
    let mut file = FileTarget {
        name: String::new(),
        uid: "0".to_owned(),
        gid: "0".to_owned(),
        mode: DEFAULT_MODE,
    };
    let mut source = String::new();
    let fields = csv(text)?;
    if let [name] = fields.as_slice()
        && !name.contains('=')
    {
        source.clone_from(name);
    } else {
        for field in fields {
            let (key, value) = field
                .split_once('=')
                .ok_or_else(|| format!("invalid field '{field}' must be a key=value pair"))?;
            match key.to_ascii_lowercase().as_str() {
                "source" | "src" => value.clone_into(&mut source),
                "target" => value.clone_into(&mut file.name),
                "uid" => value.clone_into(&mut file.uid),
                "gid" => value.clone_into(&mut file.gid),
                "mode" => {
                    file.mode = unsigned(value)
                        .ok()
                        .and_then(|mode| u32::try_from(mode).ok())
                        .ok_or_else(|| format!("invalid mode specified: {value}"))?
                }
                _ => return Err(format!("invalid field in {kind} request: {key}")),
            }
        }
    }
    if source.is_empty() {
        return Err("source is required".to_owned());
    }
    if file.name.is_empty() {
        file.name.clone_from(&source);
    }
    Ok(FileReference { source, file })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environments() {
        assert_eq!(env("A=1").unwrap(), "A=1");
        assert_eq!(
            env("STARLING_TEST_NOT_SET").unwrap(),
            "STARLING_TEST_NOT_SET"
        );
        assert!(env("PATH").unwrap().starts_with("PATH="));
        assert!(env("=1").is_err() && env("").is_err());
        let merged = merge_env(["A=1", "B=2", "A=3", "C"].map(str::to_owned));
        assert_eq!(merged, ["B=2", "A=3", "C"]);
    }

    #[test]
    fn small_notations() {
        assert_eq!(host("h:1.2.3.4").unwrap(), "1.2.3.4 h");
        assert_eq!(host("h:[::1]").unwrap(), "::1 h");
        assert!(host("h").is_err() && host("h:x").is_err() && host(":1.2.3.4").is_err());
        assert_eq!(
            ulimit("nofile=10:20").unwrap(),
            Ulimit {
                name: "nofile".into(),
                hard: 20,
                soft: 10
            }
        );
        for (text, why) in [
            (
                "nofile=30:20",
                "ulimit soft limit must be less than or equal to hard limit: 30 > 20",
            ),
            ("nofile", "invalid ulimit argument: nofile"),
            ("nofile=a", "invalid ulimit argument"),
            ("foo=1", "invalid ulimit type: foo"),
            (
                "nofile=1:2:3",
                "too many limit value arguments - 1:2:3, can only have up to two",
            ),
        ] {
            assert!(ulimit(text).unwrap_err().contains(why), "{text}");
        }
        assert!(
            placement_preference("spread=node.labels.zone").is_ok()
                && placement_preference("pack=x").is_err()
                && placement_preference("x").is_err()
        );
        assert!(
            generic_resource("gpu=2").is_ok()
                && generic_resource("gpu=a").is_err()
                && generic_resource("gpu").unwrap_err()
                    == "invalid generic-resource format `gpu` expected `name=value`"
        );
        assert_eq!(key_value("a=b=c"), Ok(("a".into(), "b=c".into())));
        assert!(key_value("=b").is_err());
        assert_eq!(label("=b").unwrap_err(), "invalid label '=b': empty name");
        assert_eq!(label("rack=7\r"), Ok(("rack".into(), "7".into())));
    }

    #[test]
    fn capabilities() {
        let check = |lists: [&str; 2], flags: [&str; 2], expected: [&str; 2]| {
            let words = |text: &str| text.split_whitespace().map(str::to_owned).collect();
            let [mut added, mut dropped]: [Vec<String>; 2] = lists.map(words);
            let [add, drop]: [Vec<String>; 2] = flags.map(words);
            change_capabilities(&mut added, &mut dropped, &add, &drop);
            assert_eq!([added.join(" "), dropped.join(" ")], expected);
        };
        check(
            ["", ""],
            ["net_admin CAP_SYS_TIME", "all net_admin"],
            ["CAP_NET_ADMIN CAP_SYS_TIME", "ALL"],
        );
        check(["", ""], ["x all", ""], ["ALL", ""]);
        // This restores the container's default.
        check(["", "CAP_CHOWN"], ["chown", ""], ["", ""]);
        check(["CAP_NET_ADMIN", ""], ["", "net_admin"], ["", ""]);
        check(
            ["CAP_A", "CAP_B"],
            ["reset c", "d"],
            ["CAP_C", "CAP_B CAP_D"],
        );
    }

    #[test]
    fn secrets_and_configs() {
        let reference = secret("s").unwrap();
        assert_eq!(
            (reference.file.name.as_str(), reference.file.mode),
            ("s", 0o444)
        );
        let reference = config("source=s,target=/x,uid=5,mode=0400").unwrap();
        assert_eq!(
            (
                reference.file.name.as_str(),
                reference.file.uid.as_str(),
                reference.file.mode
            ),
            ("/x", "5", 0o400)
        );
        let refused = |text: &str, why: &str| {
            assert!(secret(text).unwrap_err().contains(why), "{text}");
        };
        refused("target=x", "source is required");
        refused("", "source is required");
        refused("source=s,mode=x", "invalid mode specified");
        refused(
            "source=s,uid",
            "invalid field 'uid' must be a key=value pair",
        );
        refused("a,b", "invalid field 'a' must be a key=value pair");
        refused(
            "source=s,colour=red",
            "invalid field in secret request: colour",
        );
        assert!(
            config("source=s,colour=red")
                .unwrap_err()
                .contains("invalid field in config request: colour")
        );
    }
}
