//! The question to a host whether a service's task could start there, and its answer.
//!
//! Answers are not in the log: each leader asks again. `leader::starts` chooses the questions, and
//! `Store::can_start` judges the answers for all who need them.

use crate::container::{ContainerSpec, Mount, MountKind, VolumeOptions};
use crate::network::{Port, PublishMode};
use crate::service::RegistryAuth;
use crate::{Labels, ServiceId, ServiceSpec, TaskSpec};
use std::sync::Arc;
use std::time::Duration;

/// What a host needs to know about a service. Hosts that never run it get this too, so it has no environment, command,
/// secret or password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The service.
    pub service: ServiceId,
    /// Its name.
    pub name: String,
    /// Its labels, if a mount has a template that may read them.
    pub labels: Labels,
    /// Its image, mounts and devices.
    pub spec: Arc<TaskSpec>,
    /// The slots whose paths may differ, from 1; 0 for a global service.
    pub slots: u64,
    /// Its ports in host mode.
    pub ports: Vec<Port>,
    /// Only the leader's own host gets them. It then asks the registry even if it has the image.
    pub registry_auth: Option<RegistryAuth>,
    /// How old the registry's last reply may be. Without a limit, the registry is not asked.
    pub registry_age: Option<Duration>,
}

/// What a host has found. It has changed nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// Why the task would be rejected, apart from its image and its ports; empty if it would not.
    pub obstacle: String,
    /// Why the host could not find that out; empty if it could.
    pub doubt: String,
    /// Whether it has the image.
    pub has_image: bool,
    /// What the image's registry has replied.
    pub registry: Registry,
    /// The error that goes with that.
    pub registry_error: String,
    /// The targets of the mounts whose path on the host is an empty directory, or would be created as one.
    pub empty: Vec<String>,
    /// The targets of those whose path is a socket, a device or a pipe.
    pub special: Vec<String>,
    /// The ports that are in use, perhaps by a task.
    pub busy_ports: Vec<u16>,
}

/// A registry's reply about an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Registry {
    /// There is none.
    #[default]
    NotAsked,
    /// It has the image.
    Has,
    /// It lacks the image, or wants other credentials.
    Refuses,
    /// It cannot be reached, or has failed.
    Fails,
    /// It has not replied in time.
    Slow,
}

/// A host's reply to a list of questions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answers {
    /// In the order of the questions.
    pub all: Vec<Answer>,
    /// Whether the backups of its volumes are on one of its own disks.
    pub keeps_own_backups: bool,
}

/// Whether a task could start on a host, with its data. Each text names the service and the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The host has all that it needs.
    Yes,
    /// The question exceeds the limits. Asking again would not help.
    NotAsked(String),
    /// The host, one of its file systems or the registry has not replied.
    Unknown(String),
    /// The host lacks something.
    No(Lack, String),
}

/// What a host lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// The task would start, but find a directory empty that has files elsewhere.
    Files,
    /// Nobody can give it the image.
    Image,
    /// A path, a device, a port or a volume.
    Other,
}

impl Verdict {
    /// Lower is better.
    pub fn rank(&self) -> u8 {
        match self {
            Verdict::Yes => 0,
            Verdict::NotAsked(_) => 1,
            Verdict::Unknown(_) => 2,
            Verdict::No(Lack::Files, _) => 3,
            Verdict::No(..) => 4,
        }
    }

    /// The text, unless it is a yes.
    pub fn text(self) -> Option<String> {
        match self {
            Verdict::Yes => None,
            Verdict::NotAsked(text) | Verdict::Unknown(text) | Verdict::No(_, text) => Some(text),
        }
    }

    /// The text, if it is a no.
    pub fn refusal(self) -> Option<String> {
        matches!(self, Verdict::No(..)).then(|| self.text())?
    }

    /// The text, if the task would not even start.
    pub fn rejection(self) -> Option<String> {
        matches!(self, Verdict::No(Lack::Image | Lack::Other, _)).then(|| self.text())?
    }
}

impl Question {
    /// The question about the tasks of `spec`, which leaves the registry alone.
    pub fn of(service: &ServiceId, spec: &ServiceSpec) -> Question {
        let container = &spec.task.container;
        let mounts = Vec::from_iter(container.mounts.iter().map(without_secrets));
        let is_template = |text: &str| text.contains("{{");
        let has_template = mounts.iter().any(|mount| {
            let texts = [&mount.source, &mount.target, mount.option("device")];
            texts.into_iter().any(is_template)
        });
        let paths_differ = mounts.iter().filter_map(Mount::host_path).any(is_template);
        let ports = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        Question {
            service: service.clone(),
            name: spec.name.clone(),
            labels: match has_template {
                true => spec.labels.to_map(),
                false => Labels::new(),
            },
            spec: Arc::new(TaskSpec {
                container: ContainerSpec {
                    image: container.image.clone(),
                    mounts,
                    devices: container.devices.clone(),
                    privileged: container.privileged,
                    ..ContainerSpec::default()
                },
                volumes_of: spec.task.volumes_of.clone(),
                image_pin: spec.task.image_pin.clone(),
                ..TaskSpec::default()
            }),
            slots: match spec.completions() {
                _ if spec.mode.is_global() => 0,
                _ if !paths_differ => 1,
                Some((_, total)) => total.max(1),
                None => spec.replicas().max(1),
            },
            ports: Vec::from_iter(ports.filter(|it| it.mode == PublishMode::Host).cloned()),
            registry_auth: None,
            registry_age: None,
        }
    }
}

/// The mount options of a volume may have the password of a share.
fn without_secrets(mount: &Mount) -> Mount {
    let mut plain = mount.clone();
    if let MountKind::Volume(Some(VolumeOptions { labels, driver, .. })) = &mut plain.kind {
        labels.clear();
        for (name, value) in driver.iter_mut().flat_map(|it| &mut it.options) {
            match name.as_str() {
                "o" if mount.is_bound_volume() => *value = "bind".into(),
                "type" | "device" => {}
                _ => *value = "defaults".into(),
            }
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volume::storage::tests::with_options;

    #[test]
    fn a_question_has_no_secret_of_its_service() {
        let mut spec = ServiceSpec {
            registry_auth: Some(RegistryAuth("secret".into())),
            ..ServiceSpec::default()
        };
        spec.labels.insert("users".into(), "secret".into());
        let container = &mut Arc::make_mut(&mut spec.task).container;
        (container.env, container.args) = (vec!["A=secret".into()], vec!["secret".into()]);
        container.mounts = vec![
            with_options("cifs", "password=secret", "//nas/files"),
            with_options("none", "ro,bind", "/srv/files"),
        ];
        let question = Question::of(&"id".into(), &spec);
        assert!(question.registry_auth.is_none());
        assert!(
            !format!("{question:?}").contains("secret\""),
            "{question:?}"
        );
        let mounts = question.spec.container.mounts.iter();
        let paths = Vec::from_iter(mounts.map(Mount::host_path));
        assert_eq!(paths, [None, Some("/srv/files")]);
    }
}
