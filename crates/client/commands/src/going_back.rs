//! What `service rollback` and `stack rollback` share: their flags, their question, and differences in plain words.

use api_types::starling::Difference;
use clap::Args;
use client::{Error, Result};
use console::session::Session;
use console::table::short_id;
use notation::conditions::{ACCEPT, Risk};
use serde_json::Value;
use std::io::IsTerminal as _;

/// Flags of both rollbacks.
#[derive(Debug, Clone, Default, Args)]
pub struct BackFlags {
    /// Return only the image, command, working directory and health check. Volumes, secrets and all else stay as they are now
    #[arg(long)]
    pub code_only: bool,
    /// Do not ask before a volume or a secret is switched. Without a terminal, a switch of volumes needs this
    #[arg(short, long)]
    pub yes: bool,
}

impl BackFlags {
    /// The parameter of the request. A switch of volumes is accepted, because [`BackFlags::confirm`] asks about it.
    pub fn query(&self) -> (&'static str, &'static str) {
        match self.code_only {
            true => ("codeOnly", "1"),
            false => (ACCEPT, Risk::OtherVolumes.name()),
        }
    }

    /// Whether a person would be asked about a switch.
    pub fn asks(&self, session: &Session) -> bool {
        !self.yes && session.console.terminal && std::io::stdin().is_terminal()
    }

    /// Fails if there are `switches`, and the person who is asked declines them. A script has declined if one of the
    /// `differences` gives a path another volume.
    pub fn confirm<'a>(
        &self,
        session: &mut Session,
        switches: &[String],
        mut differences: impl Iterator<Item = &'a Difference>,
    ) -> Result<()> {
        if !self.yes && !self.asks(session) && differences.any(switches_volume) {
            return Err(Error::Failed(format!(
                "this rollback would switch volumes, and nothing was changed:\n{}Add --code-only to keep the present volumes, or --yes to switch.",
                String::from_iter(
                    switches
                        .iter()
                        .map(|it| format!("  {}\n", notation::text::printable(it)))
                )
            )));
        }
        if switches.is_empty() || !self.asks(session) {
            return Ok(());
        }
        let question =
            warnings(switches) + "With --code-only, volumes and secrets stay as they are now.";
        match console::confirm::confirmed(session, &question)? {
            true => Ok(()),
            false => Err(Error::Failed("nothing was changed".into())),
        }
    }
}

/// Whether a path has a volume or a bind before the change, and another one after it.
fn switches_volume(difference: &Difference) -> bool {
    let [old, new] =
        [&difference.old, &difference.new].map(|it| it.as_array().into_iter().flatten());
    let mut named = old.filter(|it| it["Source"].is_string() && it["Target"].is_string());
    named.any(|was| {
        (new.clone()).any(|is| is["Target"] == was["Target"] && is["Source"] != was["Source"])
    })
}

/// A line for each switch of a volume or a secret.
pub fn warnings(switches: &[String]) -> String {
    let lines = switches.iter().map(|it| notation::text::printable(it));
    lines.map(|it| format!("WARNING: {it}\n")).collect()
}

/// A difference on one line that is never cut off. It leaves out equal items of lists, long IDs and the details of mounts
/// and secrets, unless only those differ.
pub fn described(difference: &Difference) -> String {
    let short = |own: &Value, other: &Value| match own {
        Value::Array(items) => {
            let is_own = |item: &&Value| {
                difference.has_variables() || other.as_array().is_none_or(|it| !it.contains(item))
            };
            let items = Vec::from_iter(items.iter().filter(is_own).map(name));
            if items.is_empty() {
                Value::Null
            } else {
                Value::Array(items)
            }
        }
        Value::String(text) => match text.split_once("sha256:") {
            Some((image, hex)) => Value::String(format!("{image}{}", short_id(hex))),
            None => own.clone(),
        },
        _ => own.clone(),
    };
    let Difference { path, old, new } = difference;
    let (was, is) = (short(old, new), short(new, old));
    let (was, is) = if was == is { (old, new) } else { (&was, &is) };
    match (was, is) {
        (Value::Null, _) => format!("+ {path}: {is}"),
        (_, Value::Null) => format!("- {path}: {was}"),
        _ if was == is => format!("~ {path}: {is} (the hidden value changes)"),
        _ => format!("~ {path}: {was} -> {is}"),
    }
}

/// A mount as in a Compose file, or the name of a secret or config.
fn name(item: &Value) -> Value {
    if let (Some(source), Some(target)) = (item["Source"].as_str(), item["Target"].as_str()) {
        let mode = if item["ReadOnly"] == true { ":ro" } else { "" };
        return format!("{source}:{target}{mode}").into();
    }
    let name = item.get("SecretName").or(item.get("ConfigName"));
    name.unwrap_or(item).clone()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_difference_names_volumes_and_is_not_cut_off() {
        let mount = |source: &str| {
            let options = json!({"Labels": {"com.docker.stack.namespace": "shop"}});
            json!([{"Type": "volume", "Source": source, "Target": "/var/lib/postgresql/data", "VolumeOptions": options}])
        };
        let line = |old, new| {
            described(&Difference {
                path: "P".into(),
                old,
                new,
            })
        };
        assert_eq!(
            line(mount("shop_pg17"), mount("shop_pg16")),
            r#"~ P: ["shop_pg17:/var/lib/postgresql/data"] -> ["shop_pg16:/var/lib/postgresql/data"]"#
        );
        let long = "x".repeat(200);
        assert_eq!(
            line(json!(["a"]), json!(["a", long])),
            format!(r#"+ P: ["{long}"]"#)
        );
    }

    #[test]
    fn only_another_source_at_the_same_path_is_a_switch_of_volumes() {
        let mounts = |source: &str, target: &str| json!([{"Source": source, "Target": target}]);
        for (new, is_switch) in [
            (mounts("pg16", "/data"), true),
            (json!([{"Target": "/data"}]), true),
            (mounts("pg17", "/other"), false),
            (mounts("pg17", "/data"), false),
            (Value::Null, false),
        ] {
            let difference = Difference::of("C.Mounts", mounts("pg17", "/data"), new);
            assert_eq!(switches_volume(&difference), is_switch, "{difference:?}");
        }
    }

    #[test]
    fn a_changed_variable_is_named_without_its_value() {
        let line = |old, new| described(&Difference::of("C.Env", old, new));
        assert_eq!(
            line(json!(["A=1", "KEY=old"]), json!(["A=1", "KEY=new"])),
            r#"~ C.Env: ["KEY=..."] (the hidden value changes)"#
        );
        assert_eq!(
            line(json!(["KEY=old"]), json!(["KEY=new", "B=1"])),
            r#"~ C.Env: ["KEY=..."] -> ["KEY=...","B=..."]"#
        );
        assert_eq!(
            line(json!(["A=1", "B=1"]), json!(["A=1"])),
            r#"- C.Env: ["B=..."]"#
        );
    }
}
