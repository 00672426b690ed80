//! One-off tasks, which `service run` starts.
//!
//! The leader derives a job with one task from a service, so placement, secrets, networks and claims work as for any
//! task. The job has its stack's label, for the rights of deployers, but is not a member of the stack.
//!
//! Nobody has to remove it. The node starts the container only while a client holds it, and stops it when that client is
//! gone (`executor::one_off`). The orchestrator removes the job once its task has ended (`orchestrator::one_off`).

use crate::actor::STACK_LABEL;
use crate::container::{Healthcheck, Mount};
use crate::service::{EndpointMode, EndpointSpec};
use crate::task::{RestartCondition, RestartPolicy};
use crate::validate::{self, Invalid};
use crate::volume::storage::{Declared, Storage};
use crate::{Driver, Mode, NodeId, Service, ServiceSpec, TaskSpec};
use notation::mounts::{PROTECTED_LABEL, WRITABLE_UPLOADS_LABEL};
use std::sync::Arc;

/// The container label of a one-off task. Its value is the name of the service. Only the leader may set it.
pub const ONE_OFF_LABEL: &str = "starling.one-off";
/// The characters of the job's ID in its name.
const NAME_SUFFIX: usize = 8;

/// What a client asks to run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OneOff {
    /// Replaces the service's entrypoint, unless it is empty.
    pub entrypoint: Vec<String>,
    /// Replaces the service's arguments.
    pub args: Vec<String>,
    /// Variables that add to or replace the service's.
    pub env: Vec<String>,
    /// Replaces the service's user, unless it is empty.
    pub user: String,
    /// Replaces the service's working directory, unless it is empty.
    pub dir: String,
    /// Whether the process gets a terminal.
    pub tty: bool,
    /// Whether the client sends input.
    pub stdin: bool,
    /// Whether it gets the [mounts with data](ServiceSpec::data_mounts).
    pub with_data: bool,
}

impl TaskSpec {
    /// The name of the service, if this is the template of one of its one-off tasks.
    pub fn one_off_of(&self) -> Option<&str> {
        self.container.labels.get(ONE_OFF_LABEL).map(String::as_str)
    }
}

impl ServiceSpec {
    /// Whether it is the job of a one-off task.
    pub fn is_one_off_job(&self) -> bool {
        self.task.one_off_of().is_some()
    }

    /// The mounts whose files are on one host and may be in use there, such as those of a database.
    pub fn data_mounts(&self) -> Vec<&Mount> {
        let declared = Declared::of(&self.labels);
        let mounts = self.task.container.mounts.iter();
        Vec::from_iter(mounts.filter(|it| has_data(&declared, it)))
    }
}

fn has_data(declared: &Declared<'_>, mount: &Mount) -> bool {
    mount.is_claimable() || (!mount.read_only && declared.storage(mount, false) == Storage::Host)
}

impl OneOff {
    /// The job that runs this for `service`. `unique` is an ID for its name. With `node`, it runs only there.
    ///
    /// # Errors
    /// When the result is not a valid spec.
    pub fn job(
        &self,
        service: &Service,
        unique: &str,
        node: Option<&NodeId>,
    ) -> Result<ServiceSpec, Invalid> {
        if self.entrypoint.is_empty() && self.args.is_empty() {
            return validate::invalid("name the command to run");
        }
        let of = &service.spec;
        let suffix = format!("-run-{unique:.NAME_SUFFIX$}");
        let length = validate::MAX_NAME_LEN - suffix.len();
        // Templates may read the others.
        let has_no_effect =
            |key: &str| !key.starts_with("starling.") && !key.starts_with("traefik.");
        // The node prepares it as it does the service's tasks.
        let stays = |key: &str| {
            has_no_effect(key) || [PROTECTED_LABEL, WRITABLE_UPLOADS_LABEL].contains(&key)
        };
        let labels = of.labels.iter().filter(|(key, _)| stays(key));
        let mut job = ServiceSpec {
            name: format!("{:.length$}{suffix}", of.name),
            labels: labels.map(|(key, it)| (key.clone(), it.clone())).collect(),
            task: Arc::new(self.template(service, node)),
            mode: Mode::ReplicatedJob {
                max_concurrent: Some(1),
                total_completions: Some(1),
            },
            endpoint: Some(EndpointSpec {
                mode: Some(EndpointMode::DnsRr),
                ports: Vec::new(),
            }),
            registry_auth: of.registry_auth.clone(),
            ..ServiceSpec::default()
        };
        validate::service(&job)?;
        let labels = &mut Arc::make_mut(&mut job.task).container.labels;
        labels.insert(ONE_OFF_LABEL.into(), of.name.clone());
        Ok(job)
    }

    fn template(&self, service: &Service, node: Option<&NodeId>) -> TaskSpec {
        let mut task = TaskSpec::clone(&service.spec.task);
        task.restart = Some(RestartPolicy {
            condition: RestartCondition::None,
            ..RestartPolicy::default()
        });
        // The output of an exec is not stored either, and viewers can read logs.
        task.log_driver = Some(Driver {
            name: "none".into(),
            ..Driver::default()
        });
        // It must fit beside the service's task, as an exec does.
        if let Some(resources) = &mut task.resources {
            resources.reservations = None;
        }
        if let Some(node) = node {
            let constraints = &mut task.placement.get_or_insert_default().constraints;
            constraints.push(format!("node.id=={node}"));
        }
        // Aliases, the host name and the labels of other proxies would bring it requests.
        task.networks.iter_mut().for_each(|it| it.aliases.clear());
        let container = &mut task.container;
        container.hostname.clear();
        container.labels.retain(|key, _| key == STACK_LABEL);
        container.healthcheck = Some(Healthcheck {
            test: vec!["NONE".into()],
            ..Healthcheck::default()
        });
        container.mounts = self.mounts(service);
        container.args.clone_from(&self.args);
        if !self.entrypoint.is_empty() {
            container.command.clone_from(&self.entrypoint);
        }
        for (own, given) in [
            (&mut container.user, &self.user),
            (&mut container.dir, &self.dir),
        ] {
            if !given.is_empty() {
                own.clone_from(given);
            }
        }
        let given = std::collections::BTreeSet::from_iter(self.env.iter().map(|it| name_of(it)));
        container.env.retain(|it| !given.contains(name_of(it)));
        container.env.extend(self.env.iter().cloned());
        (container.tty, container.open_stdin) = (self.tty, self.stdin);
        task
    }

    /// Templates in the names of claimable volumes become those of the service's first slot.
    fn mounts(&self, service: &Service) -> Vec<Mount> {
        let (spec, declared) = (&service.spec, Declared::of(&service.spec.labels));
        let mut mounts = spec.task.container.mounts.clone();
        mounts.retain(|it| self.with_data || !has_data(&declared, it));
        let owner = (&service.id, spec.name.as_str(), &*spec.labels);
        crate::volume::claim::expand_sources(&mut mounts, owner);
        mounts
    }
}

fn name_of(variable: &str) -> &str {
    variable.split_once('=').map_or(variable, |(name, _)| name)
}
