//! `stack deploy --protect`: a file that was written for one host, changed so that it survives the loss of any.
//!
//! The services carry the options as labels, and the revision has a [record](api_types::stack_record) of the
//! rest, so a rollback returns both. `losses` compares them with what the next deploy has. Whether a directory is data or
//! settings follows from the volumes that exist before it follows from the client's files, which differ between clients.

mod addresses;
mod backups;
mod binds;
mod conditions;
mod files;
mod git;
mod host_names;
mod hosts;
mod https;
mod keys;
mod losses;
mod names;
mod options;
pub(super) mod places;
mod ports;
mod recall;
mod record;
mod risks;
mod standbys;
mod stores;
mod templates;
mod traefik_routes;
mod variables;
mod volumes;

pub use backups::backup_interval;
pub use files::{Checkout, Entry, FileKind};
pub use git::Repository;
pub use https::{Https, route};
pub use losses::{Loss, Running, keep_secrets, load};
pub use names::{anonymous_volume, directory_volume};
pub use options::{Mode, Options, PROTECTED, remembered, spellings};
pub use record::completed;
pub use risks::ask;
pub(super) use standbys::needs_claim;
pub use standbys::{Distance, has_data, judge_waits};
pub use stores::converts_dump;
pub use traefik_routes::replace_traefik_networks;
pub use volumes::{ensure_none_is_dropped, ensure_none_is_left};

use std::collections::{BTreeMap, BTreeSet};

use api_types::image::Declared;
use api_types::mount::Mount;
use api_types::network::Network;
use api_types::service::{Service, ServiceSpec};
use api_types::stack::StackProtection;
use api_types::stack_record::StackRecord;
use api_types::task::ContainerSpec;
use notation::conditions::Condition;
use notation::stack_volumes::Origin;
use serde::Serialize;

use super::{Stack, full_name};
use crate::{Error, Project, Warning};

/// What the swarm and the registries have said.
#[derive(Debug, Default)]
pub struct Facts {
    /// The stack's services.
    pub deployed: Vec<Service>,
    /// The origins of the volumes that the stack has mounted, by their names.
    pub origins: BTreeMap<String, Origin>,
    /// The swarm's hosts, and the stack's volumes.
    pub swarm: StackProtection,
    /// What the images declare, by the service's name in the swarm. One that could not be read is absent.
    pub images: BTreeMap<String, Declared>,
    /// The swarm's networks. They are only needed if the stack has one that is internal or has options.
    pub networks: Vec<Network>,
    /// Whether the stack's volumes are deleted with it.
    pub is_disposable: bool,
    /// Whether the hosts remap users, which rules out synchronous standbys.
    pub remaps_users: bool,
}

impl Facts {
    /// What a volume stands for in the project; `None` for a retired copy.
    fn origin(&self, project: &Project, volume: &str) -> Option<Origin> {
        self.origins.get(volume).cloned().or_else(|| {
            let services = Vec::from_iter(project.services.keys().map(|it| full_name(project, it)));
            Origin::of_name(volume, &project.name, services.iter().map(String::as_str))
        })
    }
}

/// A row of the table that a deploy prints.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Decision {
    /// What the file has: a path, a volume, or the host and path of a route.
    pub source: String,
    /// The keys of the services that use it.
    pub services: BTreeSet<String>,
    /// `volume`, `files`, `bind`, `omitted` or `route`.
    pub kind: &'static str,
    /// The name of the volume or the secret, or the route's label.
    pub name: String,
    /// The same in words.
    pub detail: String,
    /// For a volume, the label `starling.standby`; empty if it has none.
    pub standby: String,
    /// For a volume, the label `starling.backup`; empty if it has none.
    pub backup: String,
}

/// What protects a stack.
#[derive(Debug, Default)]
pub struct Report {
    /// In the order of their kinds and sources.
    pub decisions: Vec<Decision>,
    /// Sentences about the default standbys and backups.
    pub summary: Vec<String>,
    /// What the deploy would take away unasked. It must not go on with any.
    pub losses: Vec<Loss>,
    /// Lines that name the files, variables and ports that change.
    pub changes: Vec<String>,
    /// Present if the hosts are far apart, and the user has not chosen the kind of standbys.
    pub distance: Option<Distance>,
    /// What the stack has after the deploy. It is yet to be [`completed`].
    pub record: Option<StackRecord>,
}

/// The state of one conversion.
struct Work<'a> {
    project: &'a Project,
    options: &'a Options,
    facts: &'a Facts,
    warnings: &'a mut Vec<Warning>,
    /// All are reported together, so that one correction suffices.
    refusals: Vec<Warning>,
    /// Those that the conversion finds by itself, before the comparison.
    losses: Vec<Loss>,
    /// The accepted ones, by the names of their services.
    conditions: Vec<(String, Condition)>,
    /// The volumes that exist, or that a deployed service mounts, with their origins.
    known: BTreeMap<String, Option<Origin>>,
    /// Empty if the stack has no record.
    before: &'a StackRecord,
    uploads: Vec<losses::Upload>,
    report: Report,
}

/// Changes the services of `stack`, which is the conversion of `project`.
///
/// # Errors
/// Fails with everything that cannot be protected, one line for each, and with the losses that are known so far.
pub fn apply(
    stack: &mut Stack,
    project: &Project,
    options: &Options,
    facts: &Facts,
    checkout: &dyn Checkout,
    warnings: &mut Vec<Warning>,
) -> Result<Report, (Vec<Warning>, Vec<Loss>)> {
    let mounted = facts.deployed.iter().flat_map(|it| mounts(&it.spec));
    let mounted = mounted.filter(|it| it.kind == "volume" && !it.source.is_empty());
    let known = mounted.map(|it| &it.source).chain(&facts.swarm.volumes);
    let known = known.chain(facts.swarm.data.iter().flat_map(|it| it.hosts.keys()));
    let none = StackRecord::default();
    let mut work = Work {
        project,
        options,
        facts,
        warnings,
        refusals: Vec::new(),
        losses: ask(stack, project, options, facts),
        conditions: Vec::new(),
        known: (known.map(|it| (it.clone(), facts.origin(project, it)))).collect(),
        before: facts.swarm.record.as_ref().unwrap_or(&none),
        uploads: Vec::new(),
        report: Report::default(),
    };
    keys::adapt(&mut work, stack);
    binds::convert(&mut work, stack, checkout);
    volumes::name_anonymous(&mut work, stack);
    volumes::share_with_steps(&mut work, stack);
    hosts::place(&mut work, stack);
    keys::label(&work, stack);
    standbys::label(&mut work, stack);
    stores::secure(&mut work, stack);
    hosts::summarize(&mut work, stack);
    conditions::remember(&work, stack);
    options.remember(stack);
    let mut record = record::of(&work, stack, checkout);
    losses::compare(&mut work, stack, &mut record, checkout);
    name_disabled(&mut work);
    let mut report = work.report;
    report.record = Some(record);
    (report.decisions).sort_by_key(|it| (it.kind != "volume", it.kind, it.source.clone()));
    match work.refusals.is_empty() {
        true => Ok(report),
        false => Err((work.refusals, report.losses)),
    }
}

/// Under Compose, a crontab may have run such a service.
fn name_disabled(work: &mut Work<'_>) {
    let keys = losses::listed(work.project.disabled.keys());
    if work.facts.deployed.is_empty() && !keys.is_empty() {
        let line = format!("Profiles leave out {keys}: --profile deploys them.");
        work.report.changes.push(line);
    }
}

/// The key in the file of the service with this name in the swarm.
fn key_of<'a>(project: &'a Project, spec: &ServiceSpec) -> &'a str {
    let own = spec.name.strip_prefix(&project.name);
    let own = own.and_then(|it| it.strip_prefix('_')).unwrap_or_default();
    // The name has hyphens for the dots of a key.
    let mut with_dots = project.services.keys().filter(|key| key.contains('.'));
    let key = (project.services.get_key_value(own).map(|it| it.0))
        .or_else(|| with_dots.find(|key| full_name(project, key) == spec.name));
    key.map_or("", String::as_str)
}

fn container(spec: &mut ServiceSpec) -> &mut ContainerSpec {
    spec.task_template.container_spec.get_or_insert_default()
}

fn mounts(spec: &ServiceSpec) -> &[Mount] {
    let container = spec.task_template.container_spec.as_ref();
    container.map_or(&[], |it| &it.mounts)
}

fn is_job(spec: &ServiceSpec) -> bool {
    spec.mode.replicated_job.is_some() || spec.mode.global_job.is_some()
}

/// Whether the label `key` of the service lists the mount's target.
fn is_listed(spec: &ServiceSpec, key: &str, mount: &Mount) -> bool {
    let mut listed = spec
        .labels
        .get(key)
        .into_iter()
        .flat_map(|it| it.split(','));
    listed.any(|it| it.trim().trim_end_matches('/') == mount.target.trim_end_matches('/'))
}

impl<'a> Work<'a> {
    fn about(&self, spec: &ServiceSpec, key: &str, message: String) -> Warning {
        let about = format!("services.{}.{key}", key_of(self.project, spec));
        Warning { about, message }
    }

    fn warn(&mut self, spec: &ServiceSpec, key: &str, message: String) {
        let warning = self.about(spec, key, message);
        self.warnings.push(warning);
    }

    fn refuse(&mut self, spec: &ServiceSpec, key: &str, message: String) {
        self.refusals.push(self.about(spec, key, message));
    }

    fn deployed(&self, spec: &ServiceSpec) -> Option<&'a ServiceSpec> {
        let mut all = self.facts.deployed.iter().map(|it| &it.spec);
        all.find(|it| it.name == spec.name)
    }

    /// What the running service has at `target`.
    fn deployed_mount(&self, spec: &ServiceSpec, target: &str) -> Option<&'a Mount> {
        let mut all = mounts(self.deployed(spec)?).iter();
        all.find(|it| crate::paths::join("/", &it.target) == target)
    }

    /// Adds a row, or the service to the row that has the same name.
    fn decide(&mut self, spec: &ServiceSpec, decision: Decision) -> &mut Decision {
        let rows = &mut self.report.decisions;
        let is_same = |it: &Decision| (it.kind, &it.name) == (decision.kind, &decision.name);
        let index = rows.iter().position(is_same).unwrap_or(rows.len());
        if index == rows.len() {
            rows.push(decision);
        }
        let row = &mut rows[index];
        row.services.insert(key_of(self.project, spec).into());
        row
    }
}

fn invalid<T>(message: String) -> Result<T, Error> {
    Err(Error::new(message))
}
