//! `--change`: Dockerfile instructions that change an image's configuration.

use dockerfile::{exposed_ports, path};
use serde_json::json;

use super::instruction::{self, json_words, pairs, words};
use super::variables::{Then, expand};
use crate::ImageConfig;
use crate::error::ImportError;

/// Applies the instructions to `config`, in order.
pub(crate) fn apply(
    mut config: ImageConfig,
    changes: &[String],
) -> Result<ImageConfig, ImportError> {
    let (cmd, entrypoint) = (config.cmd.take(), config.entrypoint.take());
    for change in changes {
        // Clients send several instructions as the lines of one change.
        let text = change.replace("\r\n", "\n").replace("\\\n", "");
        let mut lines = text
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with('#'));
        let result = lines.try_for_each(|line| apply_one(&mut config, line));
        result.map_err(|why| ImportError::Change {
            change: change.clone(),
            why,
        })?;
    }
    // The old command holds the arguments of the old entrypoint.
    if config.entrypoint.is_none() {
        (config.cmd, config.entrypoint) = (config.cmd.or(cmd), entrypoint);
    }
    Ok(config)
}

fn apply_one(config: &mut ImageConfig, change: &str) -> Result<(), String> {
    let (name, rest) = change
        .split_once(char::is_whitespace)
        .unwrap_or((change, ""));
    let (name, rest) = (name.to_ascii_uppercase(), rest.trim());
    if rest.is_empty() {
        return Err(format!("{name} requires at least one argument"));
    }
    match name.as_str() {
        "CMD" => config.cmd = Some(command(rest)),
        "ENTRYPOINT" => config.entrypoint = Some(command(rest)),
        "ENV" => {
            for (key, value) in pairs(rest, &config.env)? {
                config
                    .env
                    .retain(|entry| entry.split('=').next() != Some(&key));
                config.env.push(format!("{key}={value}"));
            }
        }
        "LABEL" => config.labels.extend(pairs(rest, &config.env)?),
        "EXPOSE" => {
            for port in words(rest, &config.env)? {
                config.exposed_ports.0.extend(exposed_ports(&port)?);
            }
        }
        "VOLUME" => {
            let paths = match json_words(rest) {
                Some(paths) => paths
                    .iter()
                    .map(|path| expand(path, &config.env, Then::Whole))
                    .collect(),
                None => words(rest, &config.env),
            };
            config.volumes.0.extend(paths?);
        }
        "WORKDIR" => {
            config.working_dir = path::absolute(
                &config.working_dir,
                expand(rest, &config.env, Then::Whole)?.trim_matches('"'),
            )
        }
        "USER" => config.user = one_word(rest, &config.env)?,
        "STOPSIGNAL" => config.stop_signal = Some(one_word(rest, &config.env)?),
        "ONBUILD" => config.on_build.push(rest.to_owned()),
        "HEALTHCHECK" => config.healthcheck = Some(health_check(rest)?),
        other => return Err(format!("{other} is not a valid change command")),
    }
    Ok(())
}

/// Uses a JSON array as is, and runs anything else through a shell.
fn command(text: &str) -> Vec<String> {
    json_words(text).unwrap_or_else(|| vec!["/bin/sh".to_owned(), "-c".to_owned(), text.to_owned()])
}

fn one_word(text: &str, env: &[String]) -> Result<String, String> {
    match words(text, env)?.as_slice() {
        [word] => Ok(word.clone()),
        _ => Err("exactly one argument is expected".to_owned()),
    }
}

/// Parses `NONE`, or options and `CMD` with a command. Durations are stored in nanoseconds, as in Docker.
fn health_check(text: &str) -> Result<serde_json::Value, String> {
    let mut check = serde_json::Map::new();
    let mut rest = text;
    while let Some(option) = rest.strip_prefix("--") {
        let (option, after) = option
            .split_once(char::is_whitespace)
            .ok_or("a health check needs CMD or NONE")?;
        let (name, value) = option
            .split_once('=')
            .ok_or_else(|| format!("--{option} needs a value"))?;
        rest = after.trim_start();
        let key = match name {
            "interval" => "Interval",
            "timeout" => "Timeout",
            "start-period" => "StartPeriod",
            "start-interval" => "StartInterval",
            "retries" => {
                let retries: u32 = value
                    .parse()
                    .map_err(|_| format!("--retries={value} is not a number"))?;
                check.insert("Retries".to_owned(), json!(retries));
                continue;
            }
            other => return Err(format!("unknown flag: {other}")),
        };
        let nanos = instruction::duration_nanos(value)
            .ok_or_else(|| format!("--{name}={value} is not a duration"))?;
        check.insert(key.to_owned(), json!(nanos));
    }
    let (kind, command) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
    let test = match (kind.to_ascii_uppercase().as_str(), command.trim()) {
        ("NONE", "") => vec!["NONE".to_owned()],
        ("CMD", "") => return Err("Missing command after HEALTHCHECK CMD".to_owned()),
        ("CMD", command) => match json_words(command) {
            Some(words) => [vec!["CMD".to_owned()], words].concat(),
            None => vec!["CMD-SHELL".to_owned(), command.to_owned()],
        },
        (other, _) => return Err(format!("Unknown type {other:?} in HEALTHCHECK (try CMD)")),
    };
    check.insert("Test".to_owned(), json!(test));
    Ok(check.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the configuration after some changes, as JSON without empty fields.
    fn check(changes: &[&str], want: &str) {
        let changes: Vec<String> = changes.iter().map(|change| (*change).to_owned()).collect();
        let mut config =
            serde_json::to_value(apply(ImageConfig::default(), &changes).unwrap()).unwrap();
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
    fn a_new_entrypoint_drops_only_an_inherited_command() {
        let inherited = ImageConfig {
            cmd: Some(vec!["old".into()]),
            ..ImageConfig::default()
        };
        let cmd = |change: &str| apply(inherited.clone(), &[change.to_owned()]).unwrap().cmd;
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
        let config = apply(ImageConfig::default(), &changes.map(str::to_owned)).unwrap();
        assert_eq!(config.user, "1:2");
        assert_eq!(config.labels["c"], "d e");
        assert_eq!(config.volumes.iter().collect::<Vec<_>>(), ["/x", "/y"]);
        assert_eq!(config.stop_signal.as_deref(), Some("SIGQUIT"));
        assert_eq!(config.on_build, ["RUN x"]);
        let config = apply(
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
            ("ENV =x", "a name is empty in \"=x\""),
            (
                "HEALTHCHECK FOO",
                "Unknown type \"FOO\" in HEALTHCHECK (try CMD)",
            ),
            ("LABEL a=\"b", "EOF found when expecting closing quote"),
        ] {
            let error = apply(ImageConfig::default(), &[change.to_owned()])
                .unwrap_err()
                .to_string();
            assert_eq!(error, format!("change {change:?}: {want}"));
        }
    }
}
