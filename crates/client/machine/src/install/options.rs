//! The options of a machine's daemon. They are flags in a script, so `daemon.json` remains the user's.

use clap::Args;
use notation::words::quote;
use serde::{Deserialize, Serialize};

/// The `--engine` flags, stored under docker-machine's names.
#[derive(Debug, Clone, Default, PartialEq, Args, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct EngineOptions {
    /// Flag of the daemon, without its dashes, such as log-level=debug
    #[arg(long = "engine-opt", value_name = "FLAG[=VALUE]")]
    arbitrary_flags: Vec<String>,
    /// Environment variable of the daemon
    #[arg(long = "engine-env", value_name = "NAME=VALUE", value_parser = variable)]
    env: Vec<String>,
    /// Registry that may be used without TLS
    #[arg(long = "engine-insecure-registry", value_name = "HOST[:PORT]")]
    insecure_registry: Vec<String>,
    /// Label of the daemon
    #[arg(long = "engine-label", value_name = "NAME=VALUE")]
    pub(crate) labels: Vec<String>,
    /// Registry mirror
    #[arg(long = "engine-registry-mirror", value_name = "URL")]
    registry_mirror: Vec<String>,
    /// Storage driver; only overlay2 is supported
    #[arg(long = "engine-storage-driver", value_name = "DRIVER")]
    storage_driver: Option<String>,
}

fn variable(text: &str) -> Result<String, String> {
    let name = text.split_once('=').map_or("", |(name, _)| name);
    let is_valid = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| "write NAME=VALUE".to_owned())
}

impl EngineOptions {
    /// Returns the daemon's flags, quoted for `sh`.
    pub(super) fn flags(&self) -> String {
        let named = [
            ("", &self.arbitrary_flags[..]),
            ("insecure-registry=", &self.insecure_registry[..]),
            ("label=", &self.labels[..]),
            ("registry-mirror=", &self.registry_mirror[..]),
            ("storage-driver=", self.storage_driver.as_slice()),
        ];
        let flags = named.into_iter().flat_map(|(flag, values)| {
            values
                .iter()
                .map(move |value| quote(&format!("--{flag}{}", value.trim_start_matches("--"))))
        });
        flags.collect::<Vec<_>>().join(" ")
    }

    /// Returns the script that runs the daemon, with the sockets as its arguments.
    pub(super) fn launcher(&self) -> String {
        let mut script =
            "# Written by 'starling machine create'. Repeat that command to change it.\n"
                .to_owned();
        script.extend(
            self.env
                .iter()
                .map(|pair| format!("export {}\n", quote(pair))),
        );
        format!(
            "{script}exec /usr/bin/starling daemon {} \"$@\"\n",
            self.flags()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_reach_the_daemon_unchanged() {
        let options = EngineOptions {
            arbitrary_flags: vec!["--debug".into()],
            env: vec!["A=$HOME 'x'".into()],
            labels: vec!["a=it's `b` $c".into()],
            ..EngineOptions::default()
        };
        let script = options
            .launcher()
            .replace("/usr/bin/starling", r#"printf '%s|' "$A""#);
        let output = std::process::Command::new("sh")
            .args(["-c", &script, "sh", "-H"])
            .output();
        let said = String::from_utf8(output.unwrap().stdout).unwrap();
        assert_eq!(said, "$HOME 'x'|daemon|--debug|--label=a=it's `b` $c|-H|");
        for wrong in ["A", "=b", "1A=b", "A B=c"] {
            assert!(variable(wrong).is_err(), "{wrong}");
        }
    }
}
