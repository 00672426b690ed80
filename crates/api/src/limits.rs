//! The limits on the lists, maps and strings of JSON requests.
//!
//! They are checked on the JSON before it is decoded, so they cover every field of every request, also a future one.
//! A field is named by its path without list positions. `docs/reference/limits.md` lists the limits.

use crate::ApiError;
use crate::body::MAX_JSON;
use model::validate::{MAX_DEPENDENCIES, allowed_bytes};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The entries of a list or map that has no limit of its own. Real ones have at most a few hundred.
const MAX_ENTRIES: usize = 4_096;
/// The bytes of a string that has no limit of its own: the kernel's limit on one argument or variable.
const MAX_STRING_BYTES: usize = 128 << 10;
/// The bytes of a map's key, which may be a path.
const MAX_KEY_BYTES: usize = MAX_PATH_BYTES;
/// The bytes of all keys and strings of one map. Every event of a container has a copy of its labels.
const MAX_MAP_BYTES: usize = 256 << 10;
/// The bytes of a service's variable or mount option that is a template. Managers and nodes parse it repeatedly.
const MAX_TEMPLATE_BYTES: usize = 32 << 10;
/// The objects in one body, each of which takes up to 700 bytes while it is decoded.
const MAX_OBJECTS: usize = 200_000;

/// The words of a command, which may list files.
const MAX_WORDS: usize = 65_536;
/// The variables of a process.
const MAX_VARIABLES: usize = 16_384;
/// The ports of a container: all of TCP and UDP.
const MAX_CONTAINER_PORTS: usize = 131_072;
/// The ports of a service. Media servers publish ranges of 16,384.
const MAX_SERVICE_PORTS: usize = 32_768;
/// The networks of a service. A proxy may join one for each stack.
const MAX_NETWORKS: usize = 1_024;
/// The mounts of a service, which the leader goes through for each task.
const MAX_MOUNTS: usize = 512;
/// The entries of the lists that the scheduler checks for each node.
const MAX_REQUIREMENTS: usize = 256;
/// The levels of spread preferences. Real services have up to three.
const MAX_PREFERENCES: usize = 32;
/// The bytes of a path: the kernel's limit.
const MAX_PATH_BYTES: usize = 4_096;
/// The bytes of a constraint or preference, which the scheduler copies for each class of nodes.
const MAX_RULE_BYTES: usize = 1_024;
/// The bytes of a port's name, which each task has a copy of.
const MAX_PORT_NAME_BYTES: usize = 256;
/// The bytes of a seccomp profile or a bundle of certificates.
const MAX_FILE_BYTES: usize = 2 << 20;

/// The lists and maps with a limit of their own, without the prefix `TaskTemplate.`.
pub const ENTRIES: &[(&str, usize)] = &[
    ("Cmd", MAX_WORDS),
    ("Entrypoint", MAX_WORDS),
    ("Env", MAX_VARIABLES),
    ("ExposedPorts", MAX_CONTAINER_PORTS),
    ("HostConfig.PortBindings", MAX_CONTAINER_PORTS),
    ("ContainerSpec.Command", MAX_WORDS),
    ("ContainerSpec.Args", MAX_WORDS),
    ("ContainerSpec.Env", MAX_VARIABLES),
    ("ContainerSpec.Mounts", MAX_MOUNTS),
    ("EndpointSpec.Ports", MAX_SERVICE_PORTS),
    ("Networks", MAX_NETWORKS),
    ("Placement.Constraints", MAX_REQUIREMENTS),
    ("Placement.Platforms", MAX_REQUIREMENTS),
    ("Placement.Preferences", MAX_PREFERENCES),
    ("Resources.Reservations.GenericResources", MAX_REQUIREMENTS),
    ("Starling.DependsOn", MAX_DEPENDENCIES),
];

/// The strings with a limit of their own, named like [`ENTRIES`].
pub const BYTES: &[(&str, usize)] = &[
    // Secrets, configs and manifests in base64. Their limits apply to the decoded bytes.
    ("Data", MAX_JSON),
    ("Raw", MAX_JSON),
    ("HostConfig.SecurityOpt", MAX_FILE_BYTES),
    ("S3.CACert", MAX_FILE_BYTES),
    ("ContainerSpec.Privileges.Seccomp.Profile", MAX_FILE_BYTES),
    ("ContainerSpec.Mounts.Source", MAX_PATH_BYTES),
    ("ContainerSpec.Mounts.Target", MAX_PATH_BYTES),
    ("EndpointSpec.Ports.Name", MAX_PORT_NAME_BYTES),
    ("Placement.Constraints", MAX_RULE_BYTES),
    (
        "Placement.Preferences.Spread.SpreadDescriptor",
        MAX_RULE_BYTES,
    ),
];

/// The fields in which nodes expand templates.
const TEMPLATED: [&str; 3] = [
    "ContainerSpec.Env",
    "ContainerSpec.Hostname",
    "ContainerSpec.Mounts",
];

/// The characters of a path that an error shows. A path may contain a map's key.
const SHOWN_PATH: usize = 120;

/// The maximum entries of the list or map at `path`.
pub fn max_entries(path: &str) -> usize {
    own_limit(ENTRIES, path).unwrap_or(MAX_ENTRIES)
}

/// The maximum bytes of the string at `path`.
pub fn max_bytes(path: &str) -> usize {
    own_limit(BYTES, path).unwrap_or(MAX_STRING_BYTES)
}

fn own_limit(table: &[(&str, usize)], path: &str) -> Option<usize> {
    let path = short(path);
    let found = table.iter().find(|(it, _)| it.eq_ignore_ascii_case(path));
    found.map(|(_, limit)| *limit)
}

/// Older clients send a service's networks outside of its template.
fn short(path: &str) -> &str {
    after("TaskTemplate.", path).unwrap_or(path)
}

/// The rest of `path`. The decoder ignores the case of keys.
fn after<'a>(prefix: &str, path: &'a str) -> Option<&'a str> {
    let (start, rest) = path.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

/// Checks a body before it is parsed.
pub(crate) fn check_text(json: &[u8]) -> Result<(), ApiError> {
    if json.len() <= MAX_OBJECTS {
        return Ok(());
    }
    let (mut objects, mut is_quoted) = (0, false);
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_quoted = !is_quoted,
            b'\\' => _ = bytes.next(),
            b'{' if !is_quoted => objects += 1,
            _ => {}
        }
    }
    if objects > MAX_OBJECTS {
        return Err(ApiError::bad_request(format!(
            "the request has {objects} JSON objects, and the limit is {MAX_OBJECTS}: shorten its lists"
        )));
    }
    Ok(())
}

/// Checks a body that describes something new.
///
/// # Errors
/// Fails with status 400 and the first limit that is exceeded.
pub fn check(sent: &Value) -> Result<(), ApiError> {
    check_update(sent, Vec::new)
}

/// Checks a body that replaces a stored object, whose JSON `stored` returns. Clients send all of the object again, so
/// a string above its limit may stay, and a list or map above its limit may change as long as it does not grow.
pub(crate) fn check_update(
    sent: &Value,
    stored: impl FnOnce() -> Vec<Value>,
) -> Result<(), ApiError> {
    if walk(sent, &mut String::new(), &mut |_, _| Err(())).is_ok() {
        return Ok(());
    }
    let stored = stored();
    let key = |path: &str, measure| (short(path).to_ascii_lowercase(), measure);
    let (mut texts, mut sizes) = (BTreeSet::new(), BTreeMap::new());
    for value in &stored {
        walk(value, &mut String::new(), &mut |path, excess| {
            match excess.measure {
                Measure::Text(text) | Measure::Key(text) => _ = texts.insert(text),
                measure => {
                    let most = sizes.entry(key(path, measure)).or_insert(0);
                    *most = excess.has.max(*most);
                }
            }
            Ok::<_, ApiError>(())
        })?;
    }
    walk(sent, &mut String::new(), &mut |path, excess| {
        let had = || sizes.get(&key(path, excess.measure)).copied().unwrap_or(0);
        let is_stored = match excess.measure {
            Measure::Text(text) | Measure::Key(text) => texts.contains(text),
            Measure::Entries => excess.has <= had(),
            Measure::MapBytes => excess.has <= allowed_bytes(excess.limit, had()),
        };
        match is_stored {
            true => Ok(()),
            false => Err(excess.refusal(path)),
        }
    })
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Measure<'a> {
    Entries,
    MapBytes,
    Text(&'a str),
    Key(&'a str),
}

/// A value above its limit.
#[derive(Clone, Copy)]
struct Excess<'a> {
    measure: Measure<'a>,
    has: usize,
    limit: usize,
}

impl Excess<'_> {
    /// Never quotes the value, which may be a password.
    fn refusal(self, path: &str) -> ApiError {
        let Excess { has, limit, .. } = self;
        let (what, remedy) = match self.measure {
            Measure::Entries => (format!("{has} entries"), "remove some"),
            Measure::MapBytes => (format!("{has} bytes in all"), "remove or shorten some"),
            Measure::Text(_) => (format!("a value of {has} bytes"), "shorten it"),
            Measure::Key(_) => (format!("a key of {has} bytes"), "shorten it"),
        };
        let path = if path.is_empty() { "the request" } else { path };
        let path = path.chars().filter(|it| !it.is_control()).take(SHOWN_PATH);
        let path = String::from_iter(path);
        ApiError::bad_request(format!(
            "{path} has {what}, and the limit is {limit}: {remedy}"
        ))
    }
}

/// Receives each excess with its path. An error ends the walk.
type Report<'r, 'a, E> = dyn FnMut(&str, Excess<'a>) -> Result<(), E> + 'r;

fn compare<'a, E>(
    path: &str,
    (measure, has, limit): (Measure<'a>, usize, usize),
    report: &mut Report<'_, 'a, E>,
) -> Result<(), E> {
    if has <= limit {
        return Ok(());
    }
    let excess = Excess {
        measure,
        has,
        limit,
    };
    report(path, excess)
}

/// The parser has limited the depth.
fn walk<'a, E>(
    value: &'a Value,
    path: &mut String,
    report: &mut Report<'_, 'a, E>,
) -> Result<(), E> {
    match value {
        Value::String(text) => {
            let limit = text_limit(path, text);
            compare(path, (Measure::Text(text), text.len(), limit), report)
        }
        Value::Array(items) => {
            let limit = max_entries(path);
            compare(path, (Measure::Entries, items.len(), limit), report)?;
            items.iter().try_for_each(|item| walk(item, path, report))
        }
        Value::Object(map) => walk_map(map, path, report),
        Value::Null | Value::Bool(_) | Value::Number(_) => Ok(()),
    }
}

fn walk_map<'a, E>(
    map: &'a Map<String, Value>,
    path: &mut String,
    report: &mut Report<'_, 'a, E>,
) -> Result<(), E> {
    let limit = max_entries(path);
    compare(path, (Measure::Entries, map.len(), limit), report)?;
    let (end, mut bytes) = (path.len(), 0);
    for (key, value) in map {
        compare(path, (Measure::Key(key), key.len(), MAX_KEY_BYTES), report)?;
        if end > 0 {
            path.push('.');
        }
        path.push_str(key);
        walk(value, path, report)?;
        if let Value::String(text) = value
            && max_bytes(path) <= MAX_STRING_BYTES
        {
            bytes += key.len() + text.len();
        }
        path.truncate(end);
    }
    compare(path, (Measure::MapBytes, bytes, MAX_MAP_BYTES), report)
}

fn text_limit(path: &str, text: &str) -> usize {
    let is_within = |field: &&str| after(field, short(path)).is_some();
    let is_long_template =
        text.len() > MAX_TEMPLATE_BYTES && TEMPLATED.iter().any(is_within) && text.contains("{{");
    match is_long_template {
        true => max_bytes(path).min(MAX_TEMPLATE_BYTES),
        false => max_bytes(path),
    }
}
