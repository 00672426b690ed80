//! The paths, devices and volumes that a task needs.

use crate::{NodeContext, container_config, stack_volumes};
use engine::{Engine, MountKind, VolumeError};
use model::DesiredState;
use model::assignment::AssignedTask;
use model::start::{Answer, Question};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

/// What is at a path.
#[derive(Debug, PartialEq)]
enum Found {
    Nothing,
    EmptyDirectory,
    Files,
    /// A socket, a device or a pipe.
    Special,
}

fn look(path: &Path) -> Result<Found, String> {
    let failed = |error: std::io::Error| format!("cannot access {}: {error}", path.display());
    match std::fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Found::Nothing),
        Err(error) => Err(failed(error)),
        Ok(found) if found.is_dir() => match std::fs::read_dir(path).map_err(failed)?.next() {
            None => Ok(Found::EmptyDirectory),
            Some(_) => Ok(Found::Files),
        },
        Ok(found) if found.is_file() => Ok(Found::Files),
        Ok(_) => Ok(Found::Special),
    }
}

/// Builds each slot's container as a start would, and returns why it would be rejected. Blocks.
pub(super) fn check(
    engine: &Engine,
    node: &NodeContext,
    question: &Question,
    answer: &mut Answer,
) -> Result<(), String> {
    let mut task = AssignedTask {
        id: "next".into(),
        service: question.service.clone(),
        service_name: question.name.as_str().into(),
        service_labels: Arc::new(question.labels.clone()),
        slot: 0,
        spec: Arc::clone(&question.spec),
        desired: DesiredState::Ready,
        generic: Vec::new(),
        registry_auth: None,
        attachments: Vec::new(),
        ports: Vec::new(),
        claims: Vec::new(),
        default_log_driver: None,
        stamp: String::new(),
        initializes: false,
        is_closed: false,
        is_gated: false,
        awaited: Default::default(),
    };
    for slot in question.slots.min(1)..=question.slots {
        task.slot = slot;
        let mut config =
            container_config(&task, node, &engine.defaults()).map_err(|it| it.to_string())?;
        let volumes = stack_volumes::label(&task.spec, &mut config);
        stack_volumes::check(engine, &task.spec, &volumes).map_err(|it| it.message)?;
        for device in &config.devices {
            if look(&device.host)? == Found::Nothing {
                return Err(format!("it has no device {}", device.host.display()));
            }
        }
        for (mount, asked) in config.mounts.iter().zip(&question.spec.container.mounts) {
            let list = match source(engine, &mount.kind, asked)? {
                Found::EmptyDirectory => &mut answer.empty,
                // A volume's device has files.
                Found::Special if matches!(mount.kind, MountKind::Bind { .. }) => {
                    &mut answer.special
                }
                _ => continue,
            };
            if !list.contains(&asked.target) {
                list.push(asked.target.clone());
            }
        }
    }
    Ok(())
}

fn source(
    engine: &Engine,
    kind: &MountKind,
    asked: &model::container::Mount,
) -> Result<Found, String> {
    match kind {
        MountKind::Bind {
            source,
            create_source,
            ..
        } => match look(source)? {
            Found::Nothing if *create_source => Ok(Found::EmptyDirectory),
            Found::Nothing => Err(format!(
                "bind source path does not exist: {}",
                source.display()
            )),
            found => Ok(found),
        },
        MountKind::Volume(volume) => {
            let name = &volume.name;
            let options = engine
                .volume_options(volume)
                .map_err(|why| format!("volume {name}: {why}"))?;
            let option = |key: &str| options.get(key).map_or("", String::as_str);
            if asked.option("type") != option("type") && !asked.option("type").is_empty() {
                return Err(format!(
                    "it has a volume {name} with other options, which the task would get"
                ));
            }
            // A share's device begins with two slashes, or with its server.
            match Some(option("device")).filter(|it| it.starts_with('/') && !it.starts_with("//")) {
                Some(path) => match look(Path::new(path))? {
                    Found::Nothing
                        if asked.host_path().is_some() || asked.option("device").is_empty() =>
                    {
                        Err(format!(
                            "the device of volume {name} does not exist: {path}"
                        ))
                    }
                    found => Ok(found),
                },
                None if asked.read_only && options.is_empty() => match engine.volume(name) {
                    Ok(found) => look(&found.volume.mountpoint),
                    Err(VolumeError::NotFound(_)) => Ok(Found::EmptyDirectory),
                    Err(why) => Err(format!("volume {name}: {why}")),
                },
                None => Ok(Found::Files),
            }
        }
        _ => Ok(Found::Files),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_told_by_what_a_task_would_find() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| look(&dir.path().join(name));
        assert_eq!(
            (at(""), at("file")),
            (Ok(Found::EmptyDirectory), Ok(Found::Nothing))
        );
        std::fs::write(dir.path().join("file"), "").unwrap();
        assert_eq!((at(""), at("file")), (Ok(Found::Files), Ok(Found::Files)));
        assert!(at("file/below").unwrap_err().starts_with("cannot access"));
        assert_eq!(look(Path::new("/dev/null")), Ok(Found::Special));
    }
}
