//! The `config` object of an image: the default settings of its containers.
#![forbid(unsafe_code)]

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// How containers of an image run. Field names and meaning are Docker's and the OCI image specification's.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageConfig {
    /// `user`, `uid`, `user:group` or `uid:gid`; empty is root.
    #[serde(deserialize_with = "null_is_default")]
    pub user: String,
    /// `80/tcp`.
    #[serde(
        skip_serializing_if = "StringSet::is_empty",
        deserialize_with = "null_is_default"
    )]
    pub exposed_ports: StringSet,
    /// `NAME=value`.
    #[serde(deserialize_with = "texts")]
    pub env: Vec<String>,
    /// The arguments that precede the command. `None` and empty are equivalent.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "words")]
    pub entrypoint: Option<Vec<String>>,
    /// The default command, or the default arguments of the entrypoint.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "words")]
    pub cmd: Option<Vec<String>>,
    /// Paths that get an anonymous volume.
    #[serde(
        skip_serializing_if = "StringSet::is_empty",
        deserialize_with = "null_is_default"
    )]
    pub volumes: StringSet,
    /// The working directory; empty means `/`.
    #[serde(deserialize_with = "null_is_default")]
    pub working_dir: String,
    /// Labels of the image.
    #[serde(
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "labels"
    )]
    pub labels: BTreeMap<String, String>,
    /// The signal that stops a container, by name or number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_signal: Option<String>,
    /// Seconds to wait after the stop signal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_timeout: Option<i64>,
    /// The health check as stored in the image (`Test`, and durations in nanoseconds).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthcheck: Option<Value>,
    /// Instructions for a build on top of this image.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "texts")]
    pub on_build: Vec<String>,
    /// The shell of shell-form commands in a build.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "words")]
    pub shell: Option<Vec<String>>,
    /// All other fields, kept so that `inspect` shows them.
    #[serde(flatten)]
    pub other: BTreeMap<String, Value>,
}

/// A set of strings. In JSON it is an object of empty objects, as Go marshals `map[string]struct{}`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StringSet(pub std::collections::BTreeSet<String>);

impl StringSet {
    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over the strings in order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }
}

impl Serialize for StringSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|key| (key, serde_json::Map::new())))
    }
}

impl<'de> Deserialize<'de> for StringSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let map = BTreeMap::<String, Value>::deserialize(deserializer)?;
        Ok(Self(map.into_keys().collect()))
    }
}

/// Go writes an empty slice or map as `null`.
fn null_is_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default())
}

/// Go also reads `null` as an empty string.
fn texts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let texts: Vec<Option<String>> = null_is_default(deserializer)?;
    Ok(texts.into_iter().map(Option::unwrap_or_default).collect())
}

fn labels<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let labels: BTreeMap<String, Option<String>> = null_is_default(deserializer)?;
    let text = |(name, value): (String, Option<String>)| (name, value.unwrap_or_default());
    Ok(labels.into_iter().map(text).collect())
}

/// Reads a list of arguments. Images from old Docker versions have a single string.
fn words<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<String>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Words {
        One(String),
        Many(Vec<Option<String>>),
    }
    Ok(
        Option::<Words>::deserialize(deserializer)?.map(|words| match words {
            Words::One(word) => vec![word],
            Words::Many(words) => words.into_iter().map(Option::unwrap_or_default).collect(),
        }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_docker_writes() {
        let config: ImageConfig = serde_json::from_str(
            r#"{"Hostname":"","User":"nobody","ExposedPorts":{"80/tcp":{}},"Env":null,"Cmd":"sh","Entrypoint":null,
                "Volumes":null,"Labels":{"a":"b","empty":null},"Healthcheck":{"Test":["NONE"]},"OnBuild":null,"StopSignal":"SIGQUIT"}"#,
        )
        .unwrap();
        assert_eq!(config.user, "nobody");
        assert_eq!(config.cmd, Some(vec!["sh".to_owned()]));
        assert_eq!(config.entrypoint, None);
        assert_eq!(config.labels["empty"], "");
        assert_eq!(config.exposed_ports.iter().collect::<Vec<_>>(), ["80/tcp"]);
        assert_eq!(config.other["Hostname"], "");
        let back = serde_json::to_value(&config).unwrap();
        assert_eq!(back["ExposedPorts"], serde_json::json!({"80/tcp": {}}));
        assert_eq!(back["Healthcheck"], serde_json::json!({"Test": ["NONE"]}));
        assert_eq!(back["Hostname"], "");
    }
}
