//! One CDI file, up to version 1.1.0 of the specification, which makes an unknown field an error.

use serde::de::{Error, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::path::PathBuf;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct File {
    #[serde(rename = "cdiVersion")]
    _version: String,
    pub(super) kind: String,
    pub(super) devices: Vec<Device>,
    /// What every device of the file needs.
    #[serde(default)]
    pub(super) container_edits: Edits,
    #[serde(rename = "annotations")]
    _annotations: Option<IgnoredAny>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Device {
    pub(super) name: String,
    #[serde(default)]
    pub(super) container_edits: Edits,
    #[serde(rename = "annotations")]
    _annotations: Option<IgnoredAny>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(super) struct Edits {
    pub(super) env: Vec<String>,
    pub(super) device_nodes: Vec<Node>,
    pub(super) mounts: Vec<Mount>,
    pub(super) hooks: Vec<Hook>,
    pub(super) additional_gids: Vec<Number>,
    pub(super) intel_rdt: Option<Value>,
    pub(super) net_devices: Vec<Value>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Node {
    pub(super) path: PathBuf,
    host_path: Option<PathBuf>,
    #[serde(rename = "type", default)]
    pub(super) kind: String,
    pub(super) major: Option<Number>,
    pub(super) minor: Option<Number>,
    pub(super) file_mode: Option<Number>,
    #[serde(default)]
    pub(super) permissions: String,
    pub(super) uid: Option<Number>,
    pub(super) gid: Option<Number>,
}

impl Node {
    pub(super) fn on_host(&self) -> &PathBuf {
        let given = self.host_path.as_ref();
        given
            .filter(|path| path.is_absolute())
            .unwrap_or(&self.path)
    }
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Mount {
    pub(super) host_path: PathBuf,
    pub(super) container_path: PathBuf,
    #[serde(rename = "type", default)]
    pub(super) kind: String,
    #[serde(default)]
    pub(super) options: Vec<String>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Hook {
    pub(super) hook_name: String,
    pub(super) path: PathBuf,
    #[serde(default)]
    pub(super) args: Vec<String>,
    #[serde(default)]
    pub(super) env: Vec<String>,
    pub(super) timeout: Option<Number>,
}

/// A number of JSON or of YAML, where a leading zero means octal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Number(pub(super) u32);

impl<'de> Deserialize<'de> for Number {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Number, D::Error> {
        let value = Value::deserialize(from)?;
        let text = value.as_str().map_or_else(|| value.to_string(), Into::into);
        let number = match text.as_bytes() {
            [b'0', b'x', ..] => u32::from_str_radix(&text[2..], 16),
            [b'0', b'o', ..] => u32::from_str_radix(&text[2..], 8),
            [b'0', ..] => u32::from_str_radix(&text, 8),
            _ => text.parse(),
        };
        let wrong = |_| D::Error::custom(format!("{text} is not a whole number of zero or more"));
        number.map(Number).map_err(wrong)
    }
}

pub(super) fn parse(bytes: &[u8]) -> Result<File, String> {
    let text = notation::text::decode(bytes)?;
    // The content decides, because tools write YAML into a file named `.json` when their output is redirected.
    let mut value = serde_json::from_str(&text).or_else(|_| super::yaml::parse(&text))?;
    if !Value::is_object(&value) {
        return Err("it has no cdiVersion, kind and devices".into());
    }
    drop_nulls(&mut value);
    let file: File = serde_json::from_value(value).map_err(|error| error.to_string())?;
    if !notation::cdi::is_kind(&file.kind) {
        return Err(format!("its kind {:?} is not VENDOR/CLASS", file.kind));
    }
    let mut names = file.devices.iter().map(|device| &device.name);
    match names.find(|name| !notation::cdi::is_name(name)) {
        Some(name) => Err(format!("{name:?} is not a valid name for a device")),
        None => Ok(file),
    }
}

/// Go writes an empty list as null.
fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|_, value| !value.is_null());
            map.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}
