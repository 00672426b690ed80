//! The plan for the replicas of one service.

use std::collections::BTreeMap;

use super::{
    Action, Existing, Found, Step, Template, UpOptions, UpPlan, container_name, fingerprint,
    instance, is_one_shot, labels, networks,
};
use crate::{Error, Project, Remarks};

/// More replicas than this on one host are assumed to be a typo.
const MAX_REPLICAS: u64 = 10_000;
const UNFINISHED: &str = "it is left over from an unfinished update";
const ORDER: &str = "deploy.update_config.order";

pub(super) struct Slots<'a> {
    pub(super) project: &'a Project,
    pub(super) template: &'a Template,
    pub(super) found: &'a Found,
    pub(super) options: &'a UpOptions,
}

impl Slots<'_> {
    /// Plans the service. Its dependencies must already be in the plan.
    pub(super) fn plan(&self, plan: &mut UpPlan) -> Result<(), Error> {
        let mut slots: BTreeMap<u64, Vec<&Existing>> = BTreeMap::new();
        for container in self.replicas_of(&self.template.name) {
            slots.entry(container.number()).or_default().push(container);
        }
        let count = match slots.len() {
            count @ 1.. if self.options.keep_scale => count,
            _ => self.count(plan)?,
        };
        let mut slots = Vec::from_iter(slots);
        // Outdated containers are removed first, then those with the highest numbers.
        slots
            .sort_by_cached_key(|(_, all)| all.iter().all(|it| !self.reasons(it, plan).is_empty()));
        let surplus = slots
            .drain(count.min(slots.len())..)
            .flat_map(|(_, all)| all);
        plan.removals
            .extend(surplus.map(|it| (it.clone(), "the service is scaled down")));
        let mut slots = BTreeMap::from_iter(slots);
        let mut number = 0;
        while slots.len() < count {
            number += 1;
            slots.entry(number).or_default();
        }
        let steps = slots
            .into_iter()
            .map(|(number, all)| self.step(number, all, plan))
            .collect();
        plan.steps.insert(self.template.name.clone(), steps);
        Ok(())
    }

    fn replicas_of(&self, service: &str) -> impl Iterator<Item = &Existing> {
        self.found
            .containers
            .iter()
            .filter(move |it| it.is_replica() && it.service() == service)
    }

    fn remarks<'a>(&self, plan: &'a mut UpPlan) -> Remarks<'a> {
        Remarks::new(
            format!("services.{}", self.template.name),
            &mut plan.warnings,
        )
    }

    fn count(&self, plan: &mut UpPlan) -> Result<usize, Error> {
        let (service, remarks) = (&self.template.service, self.remarks(plan));
        let count = service.replicas();
        remarks.refuse(
            "scale",
            &(count > MAX_REPLICAS),
            &format!("at most {MAX_REPLICAS} run on one host"),
        )?;
        if count > 1 {
            remarks.refuse(
                "container_name",
                &service.container_name,
                "only one container can have it; leave it out to scale the service",
            )?;
            if let Some(port) = service
                .ports
                .iter()
                .find_map(networks::fixed)
                .filter(|_| !self.options.no_start)
            {
                let name = &self.template.name;
                let why = format!(
                    "only one of {count} containers can have the host's port {port}; publish a range, or use --scale {name}=1"
                );
                return Err(remarks.error("ports", why));
            }
        }
        Ok(usize::try_from(count).unwrap_or_default())
    }

    /// Plans one replica. `all` has several containers if an update was interrupted.
    fn step(&self, number: u64, mut all: Vec<&Existing>, plan: &mut UpPlan) -> Step {
        let name = container_name(self.project, self.template, number);
        let mut step = Step {
            number,
            name,
            action: Action::Create,
            reasons: Vec::new(),
            old: None,
            successor: None,
        };
        all.sort_by_key(|it| (!it.is_up(), it.name() != step.name, it.summary.created));
        let Some((old, others)) = all.split_first() else {
            return step;
        };
        step.old = Some((*old).clone());
        step.reasons = self.reasons(old, plan);
        if step.reasons.is_empty() {
            (step.action, step.reasons) = self.without_change(old, plan);
            if !old.name().ends_with(&format!("_{}", step.name)) {
                old.name().clone_into(&mut step.name);
            }
        } else if self.starts_first(old, plan) {
            step.action = Action::StartFirst;
        } else {
            step.action = Action::Recreate;
        }
        for other in others {
            let goes_on = step.action == Action::StartFirst
                && step.successor.is_none()
                && other.summary.state == "running";
            match goes_on && self.reasons(other, plan).is_empty() {
                true => step.successor = Some(other.peer()),
                false => plan.removals.push(((*other).clone(), UNFINISHED)),
            }
        }
        step
    }

    fn without_change(&self, old: &Existing, plan: &UpPlan) -> (Action, Vec<String>) {
        let renewed = self
            .template
            .service
            .depends_on
            .iter()
            .find(|(other, how)| {
                // A namespace is destroyed when its owner exits.
                let is_inside = instance::namespaces(&self.template.service).any(|it| it == *other);
                plan.steps
                    .get(*other)
                    .into_iter()
                    .flatten()
                    .any(|step| match step.action {
                        Action::Recreate | Action::StartFirst | Action::Restart => {
                            how.restart || is_inside
                        }
                        Action::Start if is_inside => true,
                        // An earlier `up` was interrupted after it had handled the dependency.
                        _ => step.old.iter().any(|it| {
                            let is_replacement = !it.label(labels::REPLACE).is_empty();
                            (how.restart && is_replacement && it.created_at > old.started_at)
                                || (is_inside
                                    && it.started_at > old.started_at
                                    && old.shares().any(|id| id == it.summary.id))
                        }),
                    })
            });
        match (old.summary.state.as_str(), renewed) {
            _ if self.options.no_start => (Action::Keep, Vec::new()),
            (state, _) if !old.is_up() => (Action::Start, vec![format!("it is {state}")]),
            (_, Some((other, _))) => (Action::Restart, vec![format!("{other} is starting again")]),
            ("paused", _) => (Action::Unpause, Vec::new()),
            _ => (Action::Keep, Vec::new()),
        }
    }

    /// The reasons why a container must be replaced.
    fn reasons(&self, old: &Existing, plan: &UpPlan) -> Vec<String> {
        let Template {
            name,
            service,
            request,
            ..
        } = self.template;
        let is_half_made = old.summary.state == "created" && !old.other_files.is_empty();
        if self.options.no_recreate && !is_half_made {
            return Vec::new();
        }
        if self.options.forced.contains(name) {
            return vec!["recreation was requested".to_owned()];
        }
        if old.label(labels::FIELDS).is_empty() {
            return vec!["another tool created it".to_owned()];
        }
        let mut reasons = Vec::new();
        let keys = fingerprint::changes(self.template, old);
        let image = self.found.images.get(&request.config.image);
        if !keys.contains("image") && image.is_none_or(|it| it.id != old.summary.image_id) {
            reasons.push(format!(
                "{} now refers to a different image",
                request.config.image
            ));
        }
        if !keys.contains("networks") {
            for network in request.networking_config.endpoints_config.keys() {
                let known = self
                    .found
                    .networks
                    .get(network)
                    .map_or(network, |it| &it.name);
                if plan.networks.iter().any(|it| it.request.name == *network) {
                    reasons.push(format!("network {network} is being recreated"));
                } else if !old.is_on(known) {
                    reasons.push(format!("it is not on network {network}"));
                }
            }
        }
        if !keys.is_empty() {
            reasons.push(format!("{} changed", Vec::from_iter(keys).join(", ")));
        }
        for (other, id) in instance::shared(service).zip(old.label(labels::SHARES).split(',')) {
            let stays = match plan.steps.get(other) {
                Some(steps) => steps.iter().any(|step| {
                    !matches!(step.action, Action::Recreate | Action::StartFirst)
                        && step.old.iter().any(|it| it.summary.id == id)
                }),
                None => self.replicas_of(other).any(|it| it.summary.id == id),
            };
            if !stays {
                reasons.push(format!("it shares with {other}, which is new"));
            }
        }
        let directory = old.label(labels::DIRECTORY);
        if self.options.adopt && directory != self.project.directory {
            reasons.push(format!("it was created in {directory}"));
        }
        if old.summary.state == "dead" {
            reasons.push("it is dead".to_owned());
        }
        reasons.dedup();
        reasons
    }

    fn starts_first(&self, old: &Existing, plan: &mut UpPlan) -> bool {
        let Template {
            name,
            service,
            request,
            ..
        } = self.template;
        let is_asked = service
            .deploy
            .update_config
            .iter()
            .any(|it| it.order == "start-first");
        if !is_asked
            || self.options.no_start
            || old.summary.state != "running"
            || is_one_shot(self.project, name)
        {
            return false;
        }
        let endpoints = &request.networking_config.endpoints_config;
        let is_any = |address: &str| matches!(address, "" | "0.0.0.0" | "::");
        let moves = service.ports.iter().any(|new| {
            let mut had = old.summary.ports.iter();
            had.any(|had| {
                Some(had.public_port) == networks::fixed(new)
                    && had.kind == new.protocol
                    && is_any(&had.ip) != is_any(&new.host_ip)
            })
        });
        let obstacles = [
            (
                !matches!(service.network_mode.as_str(), "" | "bridge" | "none"),
                "both would listen in one network namespace",
            ),
            (
                !service.mac_address.is_empty()
                    || endpoints
                        .values()
                        .any(|it| it.ipam_config.is_some() || !it.mac_address.is_empty()),
                "two containers cannot have one fixed address",
            ),
            (moves, "a port moves to another address of the host"),
            (
                plan.networks.iter().any(|it| old.is_on(&it.request.name)),
                "its network is being recreated",
            ),
        ];
        let mut remarks = self.remarks(plan);
        if let Some((_, why)) = obstacles.iter().find(|it| it.0) {
            remarks.warn(ORDER, format!("the old container stops first: {why}"));
            return false;
        }
        if endpoints.keys().any(|it| {
            self.found
                .networks
                .get(it)
                .is_some_and(|it| it.driver == "overlay")
        }) {
            remarks.warn(ORDER, "on an overlay network the service's name resolves to the new container before it is ready");
        }
        true
    }
}
