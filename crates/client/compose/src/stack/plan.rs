//! Decides which services to write, and with which specs.

use std::collections::{BTreeMap, BTreeSet};

use api_types::service::{PortConfig, Service, ServiceSpec};
use api_types::starling::{Change, Difference, StarlingServiceSpec};
use api_types::swarm::Platform;

use super::{Kind, PLATFORM, Stack, compare, names, trial, writers};
use crate::{Error, Texts, Warning, routes};

/// The current state of a stack in the cluster and the registries.
#[derive(Debug, Default)]
pub struct Found {
    /// The services with the stack's label.
    pub services: Vec<Service>,
    /// The services that cannot make progress on their own, by name, with the reason.
    pub stalled: BTreeMap<String, &'static str>,
    /// The IDs of the existing networks, by name.
    pub networks: Texts,
    /// The name and ID of the version to use, by the first version's name. A version yet to be created has no ID.
    pub secrets_and_configs: BTreeMap<(Kind, String), (String, String)>,
    /// Images by service name.
    pub images: BTreeMap<String, Image>,
    /// The services whose tasks must be replaced because their image has changed under the same name.
    pub rebuilt: BTreeSet<String>,
    /// The services whose image was built on the manager and is in no registry.
    pub built: BTreeSet<String>,
    /// Whether the user is a deployer, whose aliases the daemon compares with the services of other stacks.
    pub is_deployer: bool,
}

/// A service's image.
#[derive(Clone, Debug, Default)]
pub struct Image {
    /// The name with its tag, and with its digest if a registry reported one.
    pub name: String,
    /// The platforms that the registry reported.
    pub platforms: Vec<Platform>,
}

impl Found {
    /// A service by name.
    pub fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|it| it.spec.name == name)
    }

    /// The service's current image, if it is `image` or was pinned from it.
    pub fn same_image(&self, service: &str, image: &str) -> Option<&str> {
        let current = &self
            .service(service)?
            .spec
            .task_template
            .container_spec
            .as_ref()?
            .image;
        (current == image || current.split('@').next() == Some(image)).then_some(current)
    }
}

/// The action to take for a service.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Create the new service.
    Create,
    /// Update these fields.
    Update(Vec<Difference>),
    /// Write the service unchanged, which makes it retry, for this reason.
    Retry(&'static str),
    /// Leave the service as it is.
    Keep,
}

/// The step for one service in the files.
#[derive(Clone, Debug)]
pub struct Step {
    /// The action to take.
    pub action: Action,
    /// The desired spec.
    pub spec: ServiceSpec,
    /// The spec for the daemon to validate before anything changes. It omits the networks, secrets and configs that do not exist yet.
    pub trial: ServiceSpec,
}

/// The changes that a deploy makes to services.
#[derive(Clone, Debug, Default)]
pub struct DeployPlan {
    /// The names of services that are no longer in the files.
    pub orphans: Vec<String>,
    /// Warnings to print first.
    pub warnings: Vec<Warning>,
    /// The steps, in the order in which they are written.
    pub steps: Vec<Step>,
    /// Why the steps would fail one by one: a port or a route goes to a service that comes before its holder.
    pub needs_revision: Option<String>,
}

/// Plans a deploy.
pub fn plan(stack: &Stack, found: &Found, prunes: bool) -> Result<DeployPlan, Error> {
    let mut plan = DeployPlan::default();
    // Who has each port and route after the steps so far, and whether a later step frees it.
    let mut holders = BTreeMap::new();
    for Service { spec, .. } in &found.services {
        let next = stack.services.iter().find(|it| it.name == spec.name);
        let is_orphan = !stack.disabled.contains(&spec.name) && next.is_none();
        plan.orphans.extend(is_orphan.then(|| spec.name.clone()));
        if !(is_orphan && prunes) {
            let kept = BTreeSet::from_iter(exclusive(next.unwrap_or(spec)));
            for held in exclusive(spec) {
                let stays = kept.contains(&held);
                // After a failed handover, two services have it.
                let holder = holders.entry(held).or_insert((&spec.name, stays));
                if stays {
                    *holder = (&spec.name, stays);
                }
            }
        }
    }
    plan.orphans.sort();
    for wanted in &stack.services {
        let name = &wanted.name;
        holders.retain(|_, (holder, _)| *holder != name);
        for held in exclusive(wanted) {
            let Some((holder, stays)) = holders.insert(held.clone(), (name, true)) else {
                continue;
            };
            let why = match held {
                Exclusive::Port(port) if holder == name => {
                    format!("port {port} is published twice: keep one entry in its ports")
                }
                Exclusive::Port(port) => format!(
                    "port {port} is published by {holder}: remove it from that service first"
                ),
                Exclusive::Route(_) if holder == name => continue,
                Exclusive::Route(key) => {
                    format!("{key} is routed to {holder}: remove the route from that service first")
                }
            };
            let why = format!("service {name}: {why}");
            if stays {
                return Err(Error::new(why));
            }
            plan.needs_revision.get_or_insert(why);
        }
        let mut spec = resolved(writers::with_twins(stack, wanted), found);
        if found.is_deployer {
            let old = found.service(name).map(|it| &it.spec);
            plan.warnings.extend(names::confine(old, &mut spec));
        }
        let action = match found.service(name) {
            Some(current) => {
                let is_rebuilt = found.rebuilt.contains(name);
                plan.warnings
                    .extend(names::postpone(&current.spec, &mut spec, is_rebuilt));
                warn_of_volumes(&current.spec, &spec, &mut plan.warnings);
                plan.warnings
                    .extend(super::stops::keep(&current.spec, &mut spec));
                let action = action(current, &mut spec, found)?;
                // The answer to an update has the warning, if it still applies.
                if action == Action::Keep {
                    plan.warnings.extend(schedule_warning(current));
                }
                action
            }
            None => Action::Create,
        };
        plan.steps.push(Step {
            action,
            trial: trial::in_deploy(&spec, found),
            spec,
        });
    }
    Ok(plan)
}

fn schedule_warning(service: &Service) -> Option<Warning> {
    let status = service.starling.as_ref()?.schedule.as_ref()?;
    Some(Warning {
        about: format!("service {}", service.spec.name),
        message: super::given(status.warning.clone())?,
    })
}

/// Warns about changed volume options. A node creates a volume only once, for the first task that uses it.
fn warn_of_volumes(old: &ServiceSpec, new: &ServiceSpec, warnings: &mut Vec<Warning>) {
    let drivers = |spec: &ServiceSpec| {
        let mounts = spec
            .task_template
            .container_spec
            .iter()
            .flat_map(|it| &it.mounts);
        let named = mounts.filter(|it| it.kind == "volume" && !it.source.is_empty());
        BTreeMap::from_iter(named.map(|it| {
            let driver = it
                .volume_options
                .as_ref()
                .and_then(|it| it.driver_config.as_ref());
            (
                it.source.clone(),
                driver.map(|it| it.options.clone()).unwrap_or_default(),
            )
        }))
    };
    let before = drivers(old);
    for (name, options) in drivers(new) {
        if before.get(&name).is_some_and(|it| *it != options) {
            warnings.push(Warning {
                about: format!("service {}", new.name),
                message: format!("on nodes that have the volume {name}, it keeps its driver_opts and its data: give it another name to get a new volume"),
            });
        }
    }
}

fn ports(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    spec.endpoint_spec
        .iter()
        .flat_map(|it| &it.ports)
        .filter(|it| it.published_port != 0)
}

/// The ports that only one service can have.
pub(super) fn ingress(spec: &ServiceSpec) -> impl Iterator<Item = (u32, &str)> {
    ports(spec)
        .filter(|it| it.publish_mode != "host")
        .map(|it| (it.published_port, it.protocol.as_str()))
}

/// The hosts and paths that only one service can have.
pub(super) fn route_keys(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    routes::of(&spec.labels).map(|it| routes::key(it.1))
}

/// Something that only one service can have.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Exclusive {
    Port(String),
    Route(String),
}

fn exclusive(spec: &ServiceSpec) -> impl Iterator<Item = Exclusive> {
    let ports = ingress(spec).map(|(number, protocol)| format!("{number}/{protocol}"));
    (ports.map(Exclusive::Port)).chain(route_keys(spec).map(Exclusive::Route))
}

/// Replaces names with IDs, and pins the image.
fn resolved(mut spec: ServiceSpec, found: &Found) -> ServiceSpec {
    routes::rename_secrets(&mut spec.labels, |name| {
        let version = found.secrets_and_configs.get(&(Kind::Secret, name.into()));
        Some(version.map_or(name, |it| &it.0).to_owned())
    });
    let task = &mut spec.task_template;
    for network in &mut task.networks {
        if let Some(id) = found.networks.get(&network.target) {
            network.target.clone_from(id);
        }
    }
    let container = task.container_spec.get_or_insert_default();
    let secrets = container
        .secrets
        .iter_mut()
        .map(|it| (Kind::Secret, &mut it.secret_name, &mut it.secret_id));
    let configs = container
        .configs
        .iter_mut()
        .map(|it| (Kind::Config, &mut it.config_name, &mut it.config_id));
    for (kind, name, id) in secrets.chain(configs) {
        if let Some(version) = found.secrets_and_configs.get(&(kind, name.clone())) {
            (*name, *id) = version.clone();
        }
    }
    let Some(mut image) = found.images.get(&spec.name).cloned() else {
        return spec;
    };
    // A registry that does not respond must not cause a restart.
    if let Some((same, current)) = found
        .same_image(&spec.name, &image.name)
        .zip(found.service(&spec.name))
        .filter(|_| !found.built.contains(&spec.name))
    {
        image.name = same.to_owned();
        if !current.spec.labels.contains_key(PLATFORM) {
            image.platforms = current
                .spec
                .task_template
                .placement
                .clone()
                .unwrap_or_default()
                .platforms;
        }
    }
    container.image = image.name;
    if !spec.labels.contains_key(PLATFORM) {
        task.placement.get_or_insert_default().platforms = image.platforms;
    }
    spec
}

fn mode(spec: &ServiceSpec) -> &'static str {
    match (
        &spec.mode.global,
        &spec.mode.replicated_job,
        &spec.mode.global_job,
    ) {
        (Some(_), _, _) => "global",
        (_, Some(_), _) => "replicated-job",
        (_, _, Some(_)) => "global-job",
        _ => "replicated",
    }
}

fn action(current: &Service, spec: &mut ServiceSpec, found: &Found) -> Result<Action, Error> {
    let (old, name) = (&current.spec, &current.spec.name);
    let (was, is) = (mode(old), mode(spec));
    if was != is {
        return Err(Error::new(format!(
            "service {name}: its mode cannot change from {was} to {is}: remove it first with `service rm {name}`"
        )));
    }
    // A forced update would run a scheduled job, whose next run uses the new image anyway.
    let is_rebuilt = found.rebuilt.contains(name) && spec.schedule().is_none();
    spec.task_template.force_update = old
        .task_template
        .force_update
        .wrapping_add(is_rebuilt.into());
    let by_hand = old.starling.clone().unwrap_or_default();
    let mut own = spec.starling.take().unwrap_or_default();
    if own.host_wait == Change::Keep {
        own.host_wait = by_hand.host_wait;
    }
    if own.update_canary == Change::Keep && by_hand.update_canary != Change::Keep {
        own.update_canary = Change::Clear;
    }
    if own.schedule == Change::Keep && old.schedule().is_some() {
        own.schedule = Change::Clear;
    }
    // Manual settings that files cannot express are kept.
    spec.starling = Some(StarlingServiceSpec {
        devices: own.devices,
        privileged: own.privileged,
        host_wait: own.host_wait,
        update_canary: own.update_canary,
        depends_on: own.depends_on,
        schedule: own.schedule,
        stopped: own.stopped,
        ..by_hand
    });
    let differences = compare::align(old, spec);
    Ok(match found.stalled.get(name) {
        _ if !differences.is_empty() => Action::Update(differences),
        Some(why) => Action::Retry(why),
        None => Action::Keep,
    })
}
