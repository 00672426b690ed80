//! Plans `up` from the project and the daemon's objects. No other state is kept, so each `up` repairs an earlier one.

use std::collections::{BTreeMap, BTreeSet};

use api_types::Timestamp;
use api_types::container::{Config, Summary};
use api_types::image::Image;
use api_types::network::Network;
use api_types::volume::{Volume, VolumeCreateRequest};

use super::slots::Slots;
use super::{NetworkStep, Peer, Templates, labels, networks, shared};
use crate::{Error, Project, Texts, Warning};

/// A container of the project.
#[derive(Clone, Debug, Default)]
pub struct Existing {
    /// The container's list entry.
    pub summary: Summary,
    /// The configuration from `inspect`. This field and the following ones are needed only for planning.
    pub config: Config,
    /// The options of the container's log driver.
    pub log_options: Texts,
    /// The creation time, by the daemon's clock.
    pub created_at: Timestamp,
    /// The start time of the last run.
    pub started_at: Timestamp,
    /// The exit code of the last run.
    pub exit_code: i64,
    /// The keys of the [`File`](super::File)s that are missing from the container or have different content.
    pub other_files: Vec<String>,
}

impl Existing {
    /// The value of a label, or an empty string.
    pub fn label(&self, name: &str) -> &str {
        labels::get(&self.summary.labels, name)
    }

    /// The container's own name, not a link alias.
    pub fn name(&self) -> &str {
        let mut names = self
            .summary
            .names
            .iter()
            .map(|name| name.trim_start_matches('/'));
        names
            .find(|name| !name.contains('/'))
            .unwrap_or(&self.summary.id)
    }

    /// Its id and name.
    pub fn peer(&self) -> Peer {
        Peer {
            id: self.summary.id.clone(),
            name: self.name().to_owned(),
        }
    }

    /// The name of the container's service.
    pub fn service(&self) -> &str {
        self.label(labels::SERVICE)
    }

    /// The replica number.
    pub fn number(&self) -> u64 {
        self.label(labels::NUMBER).parse().unwrap_or(0)
    }

    /// Whether the container is neither a one-off nor a hook.
    pub fn is_replica(&self) -> bool {
        self.label(labels::ONE_OFF) == "False"
    }

    /// The ids of the containers whose namespaces or volumes it shares.
    pub fn shares(&self) -> impl Iterator<Item = &str> {
        self.label(labels::SHARES).split_terminator(',')
    }

    /// Whether the container is running, paused or restarting.
    pub fn is_up(&self) -> bool {
        matches!(
            self.summary.state.as_str(),
            "running" | "paused" | "restarting"
        )
    }

    /// Whether the container's service is missing from the project.
    pub fn is_orphan(&self, project: &Project) -> bool {
        !project.services.contains_key(self.service())
            && !project.disabled.contains_key(self.service())
    }

    /// Whether the container is on the named network.
    pub fn is_on(&self, network: &str) -> bool {
        self.summary
            .network_settings
            .iter()
            .any(|it| it.networks.contains_key(network))
    }
}

/// The objects that exist on the daemon.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// All containers of the project.
    pub containers: Vec<Existing>,
    /// Networks, by the names that the project uses for them.
    pub networks: BTreeMap<String, Network>,
    /// Volumes, by the names that the project uses for them.
    pub volumes: BTreeMap<String, Volume>,
    /// Images, by the names that the project uses for them.
    pub images: BTreeMap<String, Image>,
    /// Whether the daemon is a swarm worker.
    pub is_worker: bool,
}

/// The command-line options of `up`.
#[derive(Clone, Debug, Default)]
pub struct UpOptions {
    /// The services named on the command line.
    pub named: Vec<String>,
    /// The services that are recreated unconditionally.
    pub forced: BTreeSet<String>,
    /// `--no-recreate`.
    pub no_recreate: bool,
    /// `--no-start`.
    pub no_start: bool,
    /// `--remove-orphans`.
    pub remove_orphans: bool,
    /// Whether services that have containers keep their replica count, which `--scale` may have set.
    pub keep_scale: bool,
    /// `--adopt`.
    pub adopt: bool,
}

/// The action to take for a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Leave the container as it is.
    Keep,
    /// Create the missing container.
    Create,
    /// Start the container, which is up to date but not running.
    Start,
    /// Unpause the container, which is up to date.
    Unpause,
    /// Stop the container and start it again.
    Restart,
    /// Stop the container, then start a new one.
    Recreate,
    /// Start a new container first, and switch traffic to it when it is ready.
    StartFirst,
}

/// The step for one replica.
#[derive(Clone, Debug)]
pub struct Step {
    /// The replica number.
    pub number: u64,
    /// The container's final name.
    pub name: String,
    /// The action to take.
    pub action: Action,
    /// The reasons for the action.
    pub reasons: Vec<String>,
    /// The existing container.
    pub old: Option<Existing>,
    /// The new container, if an earlier `up` has already started it.
    pub successor: Option<Peer>,
}

/// The work of one `up`, carried out in the order of the fields.
#[derive(Clone, Debug, Default)]
pub struct UpPlan {
    /// Warnings to print first.
    pub warnings: Vec<Warning>,
    /// Orphaned containers, which are kept.
    pub orphans: Vec<String>,
    /// Containers to remove, with the reason.
    pub removals: Vec<(Existing, &'static str)>,
    /// Containers to stop because they block a change, with the reason. Those without a step are started again.
    pub stops: Vec<(Existing, String)>,
    /// Networks to create.
    pub networks: Vec<NetworkStep>,
    /// Volumes to create.
    pub volumes: Vec<VolumeCreateRequest>,
    /// The replicas' steps, by service.
    pub steps: BTreeMap<String, Vec<Step>>,
}

/// Whether a service is expected to exit.
pub fn is_one_shot(project: &Project, name: &str) -> bool {
    project.awaited().any(|it| it == name)
        || project
            .services
            .get(name)
            .is_some_and(|it| it.deploy.mode.ends_with("-job"))
}

/// Computes the plan, or fails before anything has changed.
pub fn plan(
    project: &Project,
    templates: &Templates,
    found: &Found,
    options: &UpOptions,
) -> Result<UpPlan, Error> {
    let mut plan = UpPlan::default();
    shared::plan_networks(project, found, &mut plan)?;
    shared::plan_volumes(project, found, &mut plan)?;
    for container in &found.containers {
        let is_orphan = container.is_orphan(project);
        if options.remove_orphans && (is_orphan || !container.is_replica() && !container.is_up()) {
            plan.removals.push((container.clone(), "it is an orphan"));
        } else if is_orphan {
            plan.orphans.push(container.name().to_owned());
        } else if !container.label(labels::HOOK).is_empty()
            && templates.contains_key(container.service())
        {
            plan.removals
                .push((container.clone(), "it is left over from an earlier hook"));
        }
    }
    for template in project
        .in_order()
        .into_iter()
        .filter_map(|name| templates.get(name))
    {
        Slots {
            project,
            template,
            found,
            options,
        }
        .plan(&mut plan)?;
    }
    stop_blocking_containers(project, found, options, &mut plan);
    spare_one_shots(project, options, &mut plan);
    Ok(plan)
}

/// Stops containers on a network that is recreated, and containers whose port moves to another service.
fn stop_blocking_containers(
    project: &Project,
    found: &Found,
    options: &UpOptions,
    plan: &mut UpPlan,
) {
    for container in found.containers.iter().filter(|it| it.is_up()) {
        let is_it = |other: &Existing| other.summary.id == container.summary.id;
        if plan.removals.iter().any(|(other, _)| is_it(other)) {
            continue;
        }
        let mut steps = plan
            .steps
            .get_mut(container.service())
            .into_iter()
            .flatten();
        let step = steps.find(|step| step.old.iter().any(is_it));
        let goes = step
            .as_ref()
            .is_some_and(|it| matches!(it.action, Action::Recreate | Action::StartFirst));
        let has =
            |port| {
                container.summary.ports.iter().any(|it| {
                    Some(it.public_port) == networks::fixed(port) && it.kind == port.protocol
                })
            };
        let mut new_owners = project.services.iter().filter(|(_, it)| {
            it.ports.iter().any(|port| {
                let own = project.services.get(container.service());
                has(port)
                    && !own
                        .iter()
                        .flat_map(|it| &it.ports)
                        .any(|it| it.published == port.published)
            })
        });
        let why = match (
            plan.networks
                .iter()
                .find(|it| container.is_on(&it.request.name)),
            new_owners.next(),
        ) {
            (Some(network), _) => format!("network {} is being recreated", network.request.name),
            (_, Some((new_owner, _))) if goes => format!("its port moves to {new_owner}"),
            _ => continue,
        };
        plan.stops.push((container.clone(), why));
        if let Some(step) = step {
            step.action = match step.action {
                Action::StartFirst if step.successor.is_none() => Action::Recreate,
                _ if !goes && !options.no_start => Action::Start,
                action => action,
            };
        }
    }
}

/// A completed one-shot service runs again only if it is named, or if a dependency or a dependent of it starts.
fn spare_one_shots(project: &Project, options: &UpOptions, plan: &mut UpPlan) {
    let is_done = |step: &Step| {
        step.action == Action::Start
            && step
                .old
                .iter()
                .any(|it| it.summary.state == "exited" && it.exit_code == 0)
    };
    let done = plan.steps.iter().filter(|(name, steps)| {
        is_one_shot(project, name) && !options.named.contains(name) && steps.iter().all(is_done)
    });
    let mut spared: BTreeSet<String> = done.map(|(name, _)| name.clone()).collect();
    let needs = |one: &str, other: &str| {
        project
            .services
            .get(one)
            .is_some_and(|it| it.depends_on.contains_key(other))
    };
    loop {
        let is_affected = |name: &&String| {
            plan.steps.iter().any(|(other, steps)| {
                (needs(name, other) || needs(other, name))
                    && !spared.contains(other)
                    && steps.iter().any(|it| it.action != Action::Keep)
            })
        };
        match spared.iter().find(is_affected).cloned() {
            Some(name) => spared.remove(&name),
            None => break,
        };
    }
    for name in &spared {
        for step in plan.steps.get_mut(name).into_iter().flatten() {
            (step.action, step.reasons) = (Action::Keep, vec!["it has completed".to_owned()]);
        }
    }
}
