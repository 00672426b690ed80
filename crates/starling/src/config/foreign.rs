//! Handling of dockerd options that Starling does not implement.

use super::given::{Given, show};
use super::options::{FOREIGN, Foreign, Lack};
use anyhow::bail;
use serde_json::Value;

/// The options of networks that keep ports or traffic private.
const RESTRICTING: [&str; 3] = ["host_binding_ipv", "enable_icc", "encrypted"];

fn restricts_networks(option: &Foreign, value: &Value) -> bool {
    let text = value.to_string();
    option.key == "default-network-opts" && RESTRICTING.iter().any(|it| text.contains(it))
}

/// Returns a warning for each unimplemented option that is set.
///
/// # Errors
/// Fails if any of them is a security option. The error lists all such options.
pub(super) fn check(given: &Given) -> anyhow::Result<Vec<String>> {
    let mut warnings = Vec::new();
    let mut exposed = Vec::new();
    for option in FOREIGN {
        let Some(value) = given
            .get(option.key)
            .filter(|value| !is_idle(option, value))
        else {
            continue;
        };
        match option.lack {
            // This asks for less protection than Starling provides.
            Lack::Exposed if option.key == "seccomp-profile" && value == "unconfined" => {
                warnings.push("seccomp-profile unconfined is not built yet: containers keep the built-in profile".into());
            }
            Lack::Exposed => exposed.push(option.key),
            Lack::Warning(_) if restricts_networks(option, value) => exposed.push(option.key),
            Lack::Warning("") => {
                warnings.push(format!("{} is not built yet and has no effect", option.key))
            }
            Lack::Warning(more) => warnings.push(format!(
                "{} is not built yet and has no effect: {more}",
                option.key
            )),
        }
    }
    if !exposed.is_empty() {
        bail!(
            "these security settings are not built yet: {}. The daemon refuses to start rather than ignore them: \
             remove them if this host can do without",
            exposed.join(", ")
        );
    }
    Ok(warnings)
}

fn is_idle(option: &Foreign, value: &Value) -> bool {
    let text = show(value);
    if option.idle.is_empty() {
        matches!(text.as_str(), "" | "false" | "0" | "[]" | "map[]")
    } else {
        option.idle.contains(&text.as_str())
    }
}
