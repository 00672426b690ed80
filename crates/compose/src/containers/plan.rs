//! What `up` has to do, from the project and from what is there. Nothing else is remembered, so that each `up` heals the last.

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
    /// What lists say.
    pub summary: Summary,
    /// What `inspect` says; this and what follows is needed only for plans.
    pub config: Config,
    /// Those of its log driver.
    pub log_options: Texts,
    /// By the daemon's clock.
    pub created_at: Timestamp,
    /// Of its last run.
    pub started_at: Timestamp,
    /// Likewise.
    pub exit_code: i64,
    /// The keys of the [`File`](super::File)s that it lacks, or has with other content.
    pub other_files: Vec<String>,
}

impl Existing {
    /// The value of a label, or nothing.
    pub fn label(&self, name: &str) -> &str {
        labels::get(&self.summary.labels, name)
    }

    /// Its own name, not what links call it.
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

    /// Whose it is.
    pub fn service(&self) -> &str {
        self.label(labels::SERVICE)
    }

    /// Which replica it is.
    pub fn number(&self) -> u64 {
        self.label(labels::NUMBER).parse().unwrap_or(0)
    }

    /// Neither a one-off nor a hook.
    pub fn is_replica(&self) -> bool {
        self.label(labels::ONE_OFF) == "False"
    }

    /// The ids of the containers whose namespaces or volumes it shares.
    pub fn shares(&self) -> impl Iterator<Item = &str> {
        self.label(labels::SHARES).split_terminator(',')
    }

    /// There is something to stop.
    pub fn is_up(&self) -> bool {
        matches!(
            self.summary.state.as_str(),
            "running" | "paused" | "restarting"
        )
    }

    /// The file does not know its service.
    pub fn is_orphan(&self, project: &Project) -> bool {
        !project.services.contains_key(self.service())
            && !project.disabled.contains_key(self.service())
    }

    /// Whether it has the network of this name.
    pub fn is_on(&self, network: &str) -> bool {
        self.summary
            .network_settings
            .iter()
            .any(|it| it.networks.contains_key(network))
    }
}

/// What the daemon has.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// All of the project.
    pub containers: Vec<Existing>,
    /// By the names that the project has for them.
    pub networks: BTreeMap<String, Network>,
    /// Likewise.
    pub volumes: BTreeMap<String, Volume>,
    /// Likewise.
    pub images: BTreeMap<String, Image>,
    /// It is in a swarm, and no manager.
    pub is_worker: bool,
}

/// What the command line says.
#[derive(Clone, Debug, Default)]
pub struct Wishes {
    /// The services that it names.
    pub named: Vec<String>,
    /// Those that are recreated in any case.
    pub forced: BTreeSet<String>,
    /// `--no-recreate`.
    pub no_recreate: bool,
    /// `--no-start`.
    pub no_start: bool,
    /// `--remove-orphans`.
    pub remove_orphans: bool,
    /// Services that have containers keep their number, which `--scale` may have set.
    pub keep_scale: bool,
    /// `--adopt`.
    pub adopt: bool,
}

/// What happens to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Nothing.
    Keep,
    /// There is none yet.
    Create,
    /// It is right, but does not run.
    Start,
    /// It is right, but paused.
    Unpause,
    /// It is stopped and started.
    Restart,
    /// It is stopped, and then a new one starts.
    Recreate,
    /// A new one starts, and gets its clients when it is ready.
    Relieve,
}

/// One replica.
#[derive(Clone, Debug)]
pub struct Step {
    /// Its number.
    pub number: u64,
    /// Its name in the end.
    pub name: String,
    /// What happens.
    pub action: Action,
    /// Why.
    pub reasons: Vec<String>,
    /// What is there.
    pub old: Option<Existing>,
    /// The new one, if an earlier `up` has started it.
    pub successor: Option<Peer>,
}

/// In the order of its fields.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// To be said first.
    pub warnings: Vec<Warning>,
    /// Containers of no service, which stay.
    pub orphans: Vec<String>,
    /// Containers that go, and why.
    pub removals: Vec<(Existing, &'static str)>,
    /// Containers that are in the way, and why. Those without a step are started again.
    pub stops: Vec<(Existing, String)>,
    /// Networks to make.
    pub networks: Vec<NetworkStep>,
    /// Volumes to make.
    pub volumes: Vec<VolumeCreateRequest>,
    /// By service.
    pub steps: BTreeMap<String, Vec<Step>>,
}

/// Whether a service is meant to end.
pub fn is_one_shot(project: &Project, name: &str) -> bool {
    project.is_awaited(name)
        || project
            .services
            .get(name)
            .is_some_and(|it| it.deploy.mode.ends_with("-job"))
}

/// Decides, or refuses before anything has changed.
pub fn plan(
    project: &Project,
    templates: &Templates,
    found: &Found,
    wishes: &Wishes,
) -> Result<Plan, Error> {
    let mut plan = Plan::default();
    shared::plan_networks(project, found, &mut plan)?;
    shared::plan_volumes(project, found, &mut plan)?;
    for container in &found.containers {
        let is_orphan = container.is_orphan(project);
        if wishes.remove_orphans && (is_orphan || !container.is_replica() && !container.is_up()) {
            plan.removals.push((container.clone(), "it is an orphan"));
        } else if is_orphan {
            plan.orphans.push(container.name().to_owned());
        } else if !container.label(labels::HOOK).is_empty()
            && templates.contains_key(container.service())
        {
            plan.removals
                .push((container.clone(), "it is left from an earlier hook"));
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
            wishes,
        }
        .plan(&mut plan)?;
    }
    make_way(project, found, wishes, &mut plan);
    spare_one_shots(project, wishes, &mut plan);
    Ok(plan)
}

/// Stops those on a network that is made anew, and those whose port goes to another service.
fn make_way(project: &Project, found: &Found, wishes: &Wishes, plan: &mut Plan) {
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
            .is_some_and(|it| matches!(it.action, Action::Recreate | Action::Relieve));
        let has =
            |port| {
                container.summary.ports.iter().any(|it| {
                    Some(it.public_port) == networks::fixed(port) && it.kind == port.protocol
                })
            };
        let mut heirs = project.services.iter().filter(|(_, it)| {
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
            heirs.next(),
        ) {
            (Some(network), _) => format!("network {} is made anew", network.request.name),
            (_, Some((heir, _))) if goes => format!("its port goes to {heir}"),
            _ => continue,
        };
        plan.stops.push((container.clone(), why));
        if let Some(step) = step {
            step.action = match step.action {
                Action::Relieve if step.successor.is_none() => Action::Recreate,
                _ if !goes && !wishes.no_start => Action::Start,
                action => action,
            };
        }
    }
}

/// A one-shot that is done runs again only when it is named, or when something starts that it needs or that needs it.
fn spare_one_shots(project: &Project, wishes: &Wishes, plan: &mut Plan) {
    let is_done = |step: &Step| {
        step.action == Action::Start
            && step
                .old
                .iter()
                .any(|it| it.summary.state == "exited" && it.exit_code == 0)
    };
    let done = plan.steps.iter().filter(|(name, steps)| {
        is_one_shot(project, name) && !wishes.named.contains(name) && steps.iter().all(is_done)
    });
    let mut spared: BTreeSet<String> = done.map(|(name, _)| name.clone()).collect();
    let needs = |one: &str, other: &str| {
        project
            .services
            .get(one)
            .is_some_and(|it| it.depends_on.contains_key(other))
    };
    loop {
        let is_stirred = |name: &&String| {
            plan.steps.iter().any(|(other, steps)| {
                (needs(name, other) || needs(other, name))
                    && !spared.contains(other)
                    && steps.iter().any(|it| it.action != Action::Keep)
            })
        };
        match spared.iter().find(is_stirred).cloned() {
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
