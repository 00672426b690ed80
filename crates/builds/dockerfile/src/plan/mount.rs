//! `RUN --mount`.

use std::collections::BTreeMap;

use super::stage::Planner;
use crate::report::did_you_mean;
use crate::values::boolean;
use crate::{Access, Input, Mount, Sharing, path};

/// Each mount type with its options besides `type`, `target`, `id` and `readonly`.
const TYPES: [(&str, &[&str]); 5] = [
    ("bind", &["from", "source"]),
    (
        "cache",
        &["from", "source", "sharing", "mode", "uid", "gid"],
    ),
    ("tmpfs", &["size"]),
    (
        "secret",
        &["source", "env", "required", "mode", "uid", "gid"],
    ),
    ("ssh", &["required", "mode", "uid", "gid"]),
];
const COMMON: [&str; 4] = ["type", "target", "id", "readonly"];

/// Returns lower-case keys with their values. A field in double quotes may contain commas.
fn fields(text: &str) -> impl Iterator<Item = (String, Option<String>)> {
    let mut quoted = false;
    let fields = text.split(move |c| {
        quoted ^= c == '"';
        c == ',' && !quoted
    });
    fields.map(|field| {
        let inner = field
            .strip_prefix('"')
            .and_then(|rest| rest.strip_suffix('"'));
        let field = inner.map_or_else(|| field.to_owned(), |inner| inner.replace("\"\"", "\""));
        match field.split_once('=') {
            Some((key, value)) => (key.to_lowercase(), Some(value.to_owned())),
            None => (field.to_lowercase(), None),
        }
    })
}

/// Returns the mount's `from`, which is known before any variable is.
pub(super) fn origin(text: &str) -> Option<String> {
    fields(text)
        .filter(|(key, _)| key == "from")
        .last()?
        .1
        .filter(|name| !name.is_empty())
}

/// The options of a mount, expanded and under their long names.
struct Given(BTreeMap<String, String>);

impl Given {
    fn get(&self, key: &str) -> Option<&str> {
        self.0
            .get(key)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }

    fn read<T>(&self, key: &str, read: impl Fn(&str) -> Option<T>) -> Result<Option<T>, String> {
        self.0
            .get(key)
            .map(|value| read(value).ok_or_else(|| format!("invalid value for {key}: {value}")))
            .transpose()
    }

    fn access(&self, mode: u32) -> Result<Access, String> {
        let id = |key| self.read(key, |text| text.parse().ok().filter(|id| *id != u32::MAX));
        let own = self.read("mode", |text| {
            u32::from_str_radix(text, 8)
                .ok()
                .filter(|mode| *mode <= 0o7777)
        })?;
        Ok(Access {
            uid: id("uid")?.unwrap_or(0),
            gid: id("gid")?.unwrap_or(0),
            mode: own.unwrap_or(mode),
        })
    }

    fn sharing(&self) -> Result<Sharing, String> {
        match self.get("sharing").map(str::to_lowercase).as_deref() {
            None | Some("shared") => Ok(Sharing::Shared),
            Some("private") => Ok(Sharing::Private),
            Some("locked") => Ok(Sharing::Locked),
            Some(other) => Err(format!(
                "unsupported sharing value {other:?}: use shared, private or locked"
            )),
        }
    }

    /// Returns the mount type, if all options are valid for it.
    fn kind(&self) -> Result<&'static str, String> {
        let written = self.get("type").unwrap_or("bind");
        let Some((kind, own)) = TYPES
            .into_iter()
            .find(|(kind, _)| kind.eq_ignore_ascii_case(written))
        else {
            return Err(format!(
                "unsupported mount type {written:?}: use bind, cache, tmpfs, secret or ssh"
            ));
        };
        let allowed = [&COMMON[..], own].concat();
        match self.0.keys().find(|key| !allowed.contains(&key.as_str())) {
            Some(key) => Err(format!(
                "unexpected key '{key}' for mount type '{kind}'{}",
                did_you_mean(key, "", allowed)
            )),
            None => Ok(kind),
        }
    }
}

impl Planner<'_> {
    fn given(&self, text: &str) -> Result<Given, String> {
        let mut all = BTreeMap::new();
        for (key, value) in fields(text) {
            let value = match (key.as_str(), value) {
                (_, Some(value)) => self.word(&value)?,
                ("ro" | "readonly" | "rw" | "readwrite" | "required", None) => "true".into(),
                _ => return Err(format!("invalid field '{key}' must be a key=value pair")),
            };
            let (key, value) = match key.as_str() {
                "src" => ("source", value),
                "dst" | "destination" => ("target", value),
                "ro" => ("readonly", value),
                "rw" | "readwrite" => (
                    "readonly",
                    boolean(&value).map_or(value, |writable| (!writable).to_string()),
                ),
                key => (key, value),
            };
            all.insert(key.to_owned(), value);
        }
        Ok(Given(all))
    }

    /// `agents` is the number of preceding SSH mounts.
    pub(super) fn mount(&mut self, text: &str, agents: usize) -> Result<Mount, String> {
        let given = self.given(text)?;
        let kind = given.kind()?;
        let read_only = given.read("readonly", boolean)?;
        let required = given.read("required", boolean)?.unwrap_or(false);
        if kind == "secret" {
            return self.secret(&given, required);
        }
        let default = if kind == "ssh" {
            format!("/run/buildkit/ssh_agent.{agents}")
        } else {
            ".".into()
        };
        let written = given.get("target").unwrap_or(&default);
        let target = self.target(written)?;
        let source = path::absolute("/", given.get("source").unwrap_or_default());
        let from = match origin(text) {
            Some(name) => self.input(&name)?,
            None if kind == "bind" => Input::Context,
            None => Input::Scratch,
        };
        self.want(&from, &source);
        Ok(match kind {
            "bind" => Mount::Bind {
                target,
                from,
                source,
                read_only: read_only.unwrap_or(true),
            },
            "cache" => {
                let mut id = given
                    .get("id")
                    .map_or_else(|| path::clean(written), str::to_owned);
                if let Some(namespace) = self.build.special("BUILDKIT_CACHE_MOUNT_NS") {
                    id = format!("{namespace}/{id}");
                }
                Mount::Cache {
                    target,
                    id,
                    sharing: given.sharing()?,
                    from,
                    source,
                    read_only: read_only.unwrap_or(false),
                    access: given.access(0o755)?,
                }
            }
            "tmpfs" if read_only == Some(true) => Mount::Bind {
                target,
                from,
                source,
                read_only: true,
            },
            "tmpfs" => {
                let size = given.read("size", |text| {
                    u64::try_from(notation::units::parse_bytes(text).ok()?).ok()
                })?;
                Mount::Tmpfs {
                    target,
                    size: size.filter(|size| *size > 0),
                }
            }
            _ => Mount::Ssh {
                id: given.get("id").unwrap_or("default").into(),
                target,
                required,
                access: given.access(0o600)?,
            },
        })
    }

    fn target(&self, written: &str) -> Result<String, String> {
        Some(self.absolute(written)?)
            .filter(|target| target != "/")
            .ok_or_else(|| "invalid mount target \"/\": name a path below it with target=".into())
    }

    fn secret(&self, given: &Given, required: bool) -> Result<Mount, String> {
        let last = |text: &str| {
            path::clean(text)
                .rsplit('/')
                .next()
                .unwrap_or_default()
                .to_owned()
        };
        let id = match (given.get("id"), given.get("source"), given.get("target")) {
            (Some(_), Some(_), _) => return Err("both source and id can't be set: the file of a secret is named by the build's --secret".into()),
            (Some(id), ..) | (_, Some(id), _) => id.to_owned(),
            (.., Some(target)) => last(target),
            _ => return Err("invalid secret mount. one of source, target required: name it with id=".into()),
        };
        let env = given.get("env").map(str::to_owned);
        let default = env.is_none().then(|| format!("/run/secrets/{}", last(&id)));
        let target = given
            .get("target")
            .or(default.as_deref())
            .map(|path| self.target(path))
            .transpose()?;
        Ok(Mount::Secret {
            id,
            target,
            env,
            required,
            access: given.access(0o400)?,
        })
    }
}
