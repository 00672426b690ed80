//! Computes the effective process: the requested configuration with the image's defaults, as in Docker.

use crate::config::{ContainerConfig, NetworkMode};
use crate::error::CreateError;
use crate::health;
use crate::record::Process;
use crate::signal;
use images::ImageConfig;
use std::collections::{BTreeMap, BTreeSet};

/// Docker's search path when neither the image nor the user sets one.
const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Digits of the id that make a default host name.
const SHORT_ID: usize = 12;

/// Merges a container's configuration with its image's.
pub(crate) fn merge(
    id: &str,
    config: &ContainerConfig,
    image: &ImageConfig,
    host_name: &str,
) -> Result<Process, CreateError> {
    let (entrypoint, command) = program(config, image);
    if entrypoint.is_empty() && command.is_empty() {
        return Err(CreateError::Invalid("no command specified".into()));
    }
    let hostname = match (config.hostname.as_str(), &config.network) {
        ("", NetworkMode::Host) => host_name.to_owned(),
        ("", _) => id.chars().take(SHORT_ID).collect(),
        (name, _) => name.to_owned(),
    };
    let mut labels = image.labels.clone();
    if config.managed {
        // A deployer chooses its images, so they must not put its task into another stack or a Compose project.
        labels.retain(|key, _| !model::stack::is_reserved_label(key));
    }
    labels.extend(config.labels.clone());
    let with_own_shell = (!config.shell.is_empty()).then(|| ImageConfig {
        shell: Some(config.shell.clone()),
        ..image.clone()
    });
    let image = with_own_shell.as_ref().unwrap_or(image);
    Ok(Process {
        entrypoint,
        command,
        env: environment(config, image, &hostname),
        declared_env: Some(declared(config, image)),
        working_dir: cleaned(&first_of(&config.working_dir, &image.working_dir)),
        user: first_of(&config.user, &image.user),
        hostname,
        stop_signal: stop_signal(config, image)?,
        labels,
        probe: health::probe(config.healthcheck.as_ref(), image)
            .map_err(|why| CreateError::Invalid(format!("invalid health check: {why}")))?,
    })
}

fn first_of(asked: &str, image: &str) -> String {
    if asked.is_empty() { image } else { asked }.to_owned()
}

/// Lexically removes `.`, `..` and double slashes, as Docker does for container paths. Symlinks are not resolved. A
/// relative path is returned unchanged, to be rejected elsewhere.
pub(crate) fn cleaned(path: &str) -> String {
    if !path.starts_with('/') {
        return path.to_owned();
    }
    notation::path::clean(path)
}

/// Setting an entrypoint also discards the image's command. A single empty string clears the image's entrypoint.
fn program(config: &ContainerConfig, image: &ImageConfig) -> (Vec<String>, Vec<String>) {
    let of_image = |words: &Option<Vec<String>>| words.clone().unwrap_or_default();
    if matches!(config.entrypoint.as_slice(), [only] if only.is_empty()) {
        return (Vec::new(), config.command.clone());
    }
    if !config.entrypoint.is_empty() {
        return (config.entrypoint.clone(), config.command.clone());
    }
    let command = if config.command.is_empty() {
        of_image(&image.cmd)
    } else {
        config.command.clone()
    };
    (of_image(&image.entrypoint), command)
}

fn name_of(variable: &str) -> &str {
    variable.split_once('=').map_or(variable, |(name, _)| name)
}

/// In Docker's order: the user's, then the image's of other names.
fn declared(config: &ContainerConfig, image: &ImageConfig) -> Vec<String> {
    let own = BTreeSet::from_iter(config.env.iter().map(|own| name_of(own)));
    let of_image = image.env.iter().filter(|it| !own.contains(name_of(it)));
    config.env.iter().chain(of_image).cloned().collect()
}

/// Merges the defaults, the image's variables and the user's, in that order. A later variable replaces an earlier one
/// of the same name, and a name without a value unsets it.
fn environment(config: &ContainerConfig, image: &ImageConfig, hostname: &str) -> Vec<String> {
    let defaults = [DEFAULT_PATH.to_owned(), format!("HOSTNAME={hostname}")];
    let mut env: Vec<Option<&String>> = Vec::new();
    let mut positions = BTreeMap::new();
    for variable in defaults.iter().chain(&image.env).chain(&config.env) {
        let name = name_of(variable);
        if variable.contains('=') {
            let at = *positions.entry(name).or_insert_with(|| {
                env.push(None);
                env.len() - 1
            });
            env[at] = Some(variable);
        } else if let Some(at) = positions.remove(name) {
            env[at] = None;
        }
    }
    env.into_iter().flatten().cloned().collect()
}

fn stop_signal(config: &ContainerConfig, image: &ImageConfig) -> Result<i32, CreateError> {
    let of_image = image.stop_signal.as_deref().unwrap_or_default();
    match first_of(&config.stop_signal, of_image).as_str() {
        "" => Ok(signal::TERM),
        text => signal::parse(text).map_err(CreateError::Invalid),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn image(entrypoint: &str, cmd: &str) -> ImageConfig {
        ImageConfig {
            entrypoint: Some(words(entrypoint)),
            cmd: Some(words(cmd)),
            ..ImageConfig::default()
        }
    }

    #[test]
    fn entrypoint_and_command_are_chosen_as_docker_does() {
        // requested entrypoint, requested command, image's entrypoint, image's command, result
        let cases = [
            ("", "", "", "sh", "sh"),
            ("", "", "init", "-x", "init -x"),
            ("", "-y", "init", "-x", "init -y"),
            ("mine", "", "init", "-x", "mine"),
            ("mine", "-z", "init", "-x", "mine -z"),
        ];
        for (entrypoint, command, i_entrypoint, i_cmd, expected) in cases {
            let config = ContainerConfig {
                entrypoint: words(entrypoint),
                command: words(command),
                ..ContainerConfig::default()
            };
            let process = merge("c0ffee", &config, &image(i_entrypoint, i_cmd), "h").unwrap();
            assert_eq!(process.args(), words(expected), "{entrypoint}|{command}");
        }
        let config = ContainerConfig {
            entrypoint: vec![String::new()],
            command: words("mine -z"),
            ..ContainerConfig::default()
        };
        let process = merge("c0ffee", &config, &image("init", "-x"), "h").unwrap();
        assert_eq!(process.args(), words("mine -z"));
        let nothing = merge("c0ffee", &ContainerConfig::default(), &image("", ""), "h");
        assert_eq!(nothing.unwrap_err().to_string(), "no command specified");
    }

    #[test]
    fn a_task_inherits_no_label_that_assigns_it_to_a_stack_or_project() {
        let reserved = [
            "com.docker.compose.project",
            "com.docker.stack.namespace",
            "starling.shared-with",
        ];
        let all = reserved.into_iter().chain(["version"]);
        let image = ImageConfig {
            labels: all.map(|key| (key.into(), "image".into())).collect(),
            ..image("", "sh")
        };
        let labels = |managed| {
            let config = ContainerConfig {
                managed,
                ..ContainerConfig::default()
            };
            merge("c", &config, &image, "h").unwrap().labels
        };
        assert_eq!(Vec::from_iter(labels(true).into_keys()), ["version"]);
        assert_eq!(labels(false), image.labels);
    }

    #[test]
    fn paths_are_cleaned_lexically() {
        let cases = [
            ("/", "/"),
            ("/srv//app/", "/srv/app"),
            ("/a/./b/../c", "/a/c"),
            ("/../../x", "/x"),
            ("relative/..", "relative/.."),
            ("", ""),
        ];
        for (path, expected) in cases {
            assert_eq!(cleaned(path), expected, "{path}");
        }
    }

    #[test]
    fn the_environment_is_merged_by_name() {
        let image = ImageConfig {
            env: words("PATH=/bin A=image B=image"),
            ..image("", "sh")
        };
        let config = ContainerConfig {
            env: words("B=mine C=1 A NOPE"),
            ..ContainerConfig::default()
        };
        let process = merge("0123456789abcdef", &config, &image, "h").unwrap();
        assert_eq!(
            process.env,
            words("PATH=/bin HOSTNAME=0123456789ab B=mine C=1")
        );
    }

    #[test]
    fn host_network_mode_uses_the_hosts_hostname() {
        let config = ContainerConfig {
            network: NetworkMode::Host,
            ..ContainerConfig::default()
        };
        let process = merge("0123456789abcdef", &config, &image("", "sh"), "box").unwrap();
        assert_eq!(process.hostname, "box");
    }

    #[test]
    fn the_stop_signal_is_the_users_then_the_images_then_term() {
        for (mine, images, expected) in [("INT", "QUIT", 2), ("", "QUIT", 3), ("", "", 15)] {
            let config = ContainerConfig {
                stop_signal: mine.into(),
                ..ContainerConfig::default()
            };
            let image = ImageConfig {
                stop_signal: Some(images.into()),
                ..image("", "sh")
            };
            assert_eq!(
                merge("c", &config, &image, "h").unwrap().stop_signal,
                expected
            );
        }
    }
}
