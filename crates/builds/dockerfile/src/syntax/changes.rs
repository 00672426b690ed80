//! `--change`: Dockerfile instructions that change an image's configuration.

use super::{Body, Command, arguments, words};
use crate::budget::Budget;
use crate::expand::{Expander, Mode, Variables};
use crate::values::exposed_ports;
use crate::{ImageConfig, path};

/// A change cannot have an `# escape=` directive.
const ESCAPE: char = '\\';

/// Applies the `--change` instructions of a commit or an import to `config`, in order.
///
/// # Errors
/// Returns a message for the user that names the invalid change.
pub fn apply_changes(mut config: ImageConfig, changes: &[String]) -> Result<ImageConfig, String> {
    let budget = Budget::default();
    let (cmd, entrypoint) = (config.cmd.take(), config.entrypoint.take());
    for change in changes {
        // Clients send several instructions as the lines of one change.
        let text = change.replace("\r\n", "\n").replace("\\\n", "");
        let mut lines = text
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with('#'));
        let result = lines.try_for_each(|line| apply_one(&mut config, line, &budget));
        result.map_err(|why| format!("change {change:?}: {why}"))?;
    }
    // The old command holds the arguments of the old entrypoint.
    if config.entrypoint.is_none() {
        (config.cmd, config.entrypoint) = (config.cmd.or(cmd), entrypoint);
    }
    Ok(config)
}

/// Parses only the arguments, where it can: unlike in a Dockerfile, `CMD --help` has no flag, and paths may be quoted.
fn apply_one(config: &mut ImageConfig, line: &str, budget: &Budget) -> Result<(), String> {
    let (name, rest) = words::first(line);
    let name = name.to_ascii_uppercase();
    if rest.is_empty() {
        return Err(format!("{name} requires at least one argument"));
    }
    let entries = config.env.iter().filter_map(|entry| entry.split_once('='));
    let variables: Variables = entries
        .map(|(name, value)| (name.to_owned(), Some(value.to_owned())))
        .collect();
    let expander = Expander {
        variables: &variables,
        budget,
        escape: ESCAPE,
    };
    let expand = |text: &str, mode| expander.expand(text, mode).map(|(text, _)| text);
    let list = || -> Result<Vec<String>, String> {
        let mut list = Vec::new();
        for written in words::quoted(rest, ESCAPE) {
            let word = expand(written, Mode::Word)?;
            // An empty variable counts as a word only if it is quoted.
            list.extend((!word.is_empty() || written.contains(['"', '\''])).then_some(word));
        }
        Ok(list)
    };
    let one_word = || match list()?.as_slice() {
        [word] => Ok(word.clone()),
        _ => Err("exactly one argument is expected".to_owned()),
    };
    match name.as_str() {
        "CMD" => config.cmd = Some(command(rest)),
        "ENTRYPOINT" => config.entrypoint = Some(command(rest)),
        "ENV" | "LABEL" => {
            let written = arguments::pairs(&name, rest, ESCAPE)?;
            for (key, value) in written.pairs {
                let (key, value) = if written.legacy {
                    (expand(&key, Mode::Word)?, expand(&value, Mode::Verbatim)?)
                } else {
                    // Quotes may enclose the whole pair.
                    match expand(&format!("{key}={value}"), Mode::Word)?.split_once('=') {
                        Some((key, value)) if !key.is_empty() => (key.into(), value.into()),
                        _ => return Err(format!("{name} names can not be blank")),
                    }
                };
                if name == "LABEL" {
                    config.labels.insert(key, value);
                } else {
                    config.env.retain(|old| old.split('=').next() != Some(&key));
                    config.env.push(format!("{key}={value}"));
                }
            }
        }
        "EXPOSE" => {
            for port in list()? {
                config.exposed_ports.0.extend(exposed_ports(&port)?);
            }
        }
        "VOLUME" => {
            let paths = match words::json(rest) {
                Ok(Some(paths)) => paths.iter().map(|it| expand(it, Mode::Verbatim)).collect(),
                _ => list(),
            };
            config.volumes.0.extend(paths?);
        }
        "WORKDIR" => {
            let directory = expand(rest, Mode::Verbatim)?;
            config.working_dir = path::absolute(&config.working_dir, directory.trim_matches('"'));
        }
        "USER" => config.user = one_word()?,
        "STOPSIGNAL" => config.stop_signal = Some(one_word()?),
        "ONBUILD" => config.on_build.push(rest.to_owned()),
        "HEALTHCHECK" => {
            if let (_, Body::Healthcheck(health), _) = arguments::parse(line, ESCAPE)? {
                config.healthcheck = Some(health.config());
            }
        }
        other => return Err(format!("{other} is not a valid change command")),
    }
    Ok(())
}

/// Uses a JSON array of strings as is, and runs anything else through a shell.
fn command(text: &str) -> Vec<String> {
    match arguments::command(text) {
        Ok(Command::Exec(words)) => words,
        _ => vec!["/bin/sh".to_owned(), "-c".to_owned(), text.to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Checks the configuration after some changes, as JSON without empty fields.
    fn check(changes: &[&str], want: &str) {
        let changes: Vec<String> = changes.iter().map(|change| (*change).to_owned()).collect();
        let mut config =
            serde_json::to_value(apply_changes(ImageConfig::default(), &changes).unwrap()).unwrap();
        let fields = config.as_object_mut().unwrap();
        fields.retain(|_, value| *value != json!("") && *value != json!([]));
        assert_eq!(config.to_string(), want, "{changes:?}");
    }

    #[test]
    fn instructions_change_the_configuration() {
        check(
            &["CMD [\"sh\", \"-c\", \"a b\"]"],
            r#"{"Cmd":["sh","-c","a b"]}"#,
        );
        check(&["cmd sleep 1"], r#"{"Cmd":["/bin/sh","-c","sleep 1"]}"#);
        check(
            &["ENTRYPOINT [\"/x\"]", "CMD [\"y\"]"],
            r#"{"Cmd":["y"],"Entrypoint":["/x"]}"#,
        );
        check(
            &["ENV A=1 B=\"2 3\"", "ENV A=4"],
            r#"{"Env":["B=2 3","A=4"]}"#,
        );
        check(&["ENV A b c"], r#"{"Env":["A=b c"]}"#);
        check(
            &["WORKDIR /a", "WORKDIR b/../c"],
            r#"{"WorkingDir":"/a/c"}"#,
        );
        check(
            &["EXPOSE 80 53/UDP 8000-8001"],
            r#"{"ExposedPorts":{"53/udp":{},"80/tcp":{},"8000/tcp":{},"8001/tcp":{}}}"#,
        );
    }

    #[test]
    fn variables_and_several_lines() {
        check(
            &[
                "ENV A='1 \"2'\r\n\n# why\nENV B=$A:x \\\n C='$A' D=\\$A E=${N:-d}${A:+e}$N$",
                "WORKDIR /$E",
            ],
            r#"{"Env":["A=1 \"2","B=1 \"2:x","C=$A","D=$A","E=de$"],"WorkingDir":"/de$"}"#,
        );
    }

    #[test]
    fn changes_accept_more_than_a_dockerfile() {
        check(&["CMD --help"], r#"{"Cmd":["/bin/sh","-c","--help"]}"#);
        check(&["ENV \"A=b c\""], r#"{"Env":["A=b c"]}"#);
        check(&[r"ENV A \$B\c it's"], r#"{"Env":["A=$B\\c it's"]}"#);
        check(&["VOLUME \"/a b\" $NONE"], r#"{"Volumes":{"/a b":{}}}"#);
    }

    #[test]
    fn a_new_entrypoint_drops_only_an_inherited_command() {
        let inherited = ImageConfig {
            cmd: Some(vec!["old".into()]),
            ..ImageConfig::default()
        };
        let cmd = |change: &str| {
            apply_changes(inherited.clone(), &[change.to_owned()])
                .unwrap()
                .cmd
        };
        assert_eq!(cmd("USER a"), inherited.cmd);
        assert_eq!(cmd("ENTRYPOINT x"), None);
        assert_eq!(cmd("CMD [\"new\"]\nENTRYPOINT x").unwrap(), ["new"]);
    }

    #[test]
    fn more_instructions() {
        let changes = [
            "USER 1:2",
            "LABEL a=b c='d e'",
            "VOLUME /x /y",
            "STOPSIGNAL SIGQUIT",
            "ONBUILD RUN x",
        ];
        let config = apply_changes(ImageConfig::default(), &changes.map(str::to_owned)).unwrap();
        assert_eq!(config.user, "1:2");
        assert_eq!(config.labels["c"], "d e");
        assert_eq!(config.volumes.iter().collect::<Vec<_>>(), ["/x", "/y"]);
        assert_eq!(config.stop_signal.as_deref(), Some("SIGQUIT"));
        assert_eq!(config.on_build, ["RUN x"]);
        let config = apply_changes(
            ImageConfig::default(),
            &["HEALTHCHECK --interval=1m30s --retries=2 CMD curl x".to_owned()],
        )
        .unwrap();
        let want =
            json!({"Interval": 90_000_000_000_u64, "Retries": 2, "Test": ["CMD-SHELL", "curl x"]});
        assert_eq!(config.healthcheck, Some(want));
    }

    #[test]
    fn wrong_instructions_are_refused() {
        for (change, want) in [
            ("RUN x", "RUN is not a valid change command"),
            ("CMD", "CMD requires at least one argument"),
            ("EXPOSE 0", "invalid containerPort: 0"),
            (
                "EXPOSE 80/icmp",
                "invalid protocol \"icmp\": use tcp, udp or sctp",
            ),
            ("USER a b", "exactly one argument is expected"),
            ("ENV =x", "ENV names can not be blank"),
            (
                "HEALTHCHECK FOO",
                "Unknown type \"FOO\" in HEALTHCHECK (try CMD)",
            ),
            (
                "LABEL a=\"b",
                r#"failed to process "a=\"b": unexpected end of statement while looking for matching double-quote"#,
            ),
        ] {
            let error = apply_changes(ImageConfig::default(), &[change.to_owned()]).unwrap_err();
            assert_eq!(error, format!("change {change:?}: {want}"));
        }
    }
}
