//! What a script's `watch` demands of a service after every event, judged by the processes on the hosts.

use super::FIRST_HOSTS;
use super::host::Container;
use super::world::World;
use agent::worker::Health;
use model::network::Fact;
use model::service::UpdateState;
use model::{Service, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a request waits for a task.
const QUEUE_TIME: Duration = Duration::from_secs(30);

/// The demands on one service.
#[derive(Clone, Debug, Default)]
pub(super) struct Watch {
    /// The fewest tasks that serve.
    fewest: usize,
    /// If it is set, only tasks of this image count for `fewest`.
    image: Option<String>,
    /// An image whose update must never be called complete.
    rejected: Option<String>,
    /// Whether a slot must never have two processes.
    is_alone: bool,
    /// Whether no request may fail.
    is_visited: bool,
    /// Since when no task has served.
    gap: Option<Timestamp>,
}

impl Watch {
    pub(super) fn parse(options: &[&str]) -> Result<Watch, String> {
        let mut watch = Watch::default();
        for option in options {
            match option.split_once('=').unwrap_or((option, "")) {
                ("fewest", count) => watch.fewest = super::script::number(count)?,
                ("of", image) => watch.image = Some(image.into()),
                ("rejected", image) => watch.rejected = Some(image.into()),
                ("alone", _) => watch.is_alone = true,
                ("visited", _) => watch.is_visited = true,
                _ => return Err(format!("{option}: no such option")),
            }
        }
        Ok(watch)
    }

    fn check(&mut self, world: &World, service: &Service) -> Result<(), String> {
        let view = &world.checker.reference;
        let containers = world.hosts.iter().flat_map(|host| host.containers.values());
        let running = containers.filter(|it| it.task.service == service.id && it.is_running());
        let mut slots = BTreeSet::new();
        if let Some(second) = running.clone().find(|it| !slots.insert(it.task.slot))
            && self.is_alone
        {
            return Err(format!("slot {} has two processes", second.task.slot));
        }
        let serving = running.filter(|it| {
            is_healthy(it) && view.task(&it.task.id).is_some_and(|task| task.is_wanted())
        });
        let has_image = |it: &&Container| {
            let mut image = self.image.iter();
            image.all(|image| it.task.spec.container.image == *image)
        };
        let count = serving.clone().filter(has_image).count();
        if count < self.fewest {
            return Err(format!("{count} tasks serve instead of {}", self.fewest));
        }
        self.gap = (serving.count() == 0).then(|| self.gap.unwrap_or(world.now));
        if self.is_visited && self.gap.is_some_and(|since| world.now > since + QUEUE_TIME) {
            return Err("no task has served for longer than requests wait".into());
        }
        if self.is_visited {
            (0..FIRST_HOSTS).try_for_each(|host| visit(world, host, service))?;
        }
        let state = service.update_status.as_ref().map(|status| status.state);
        let is_rejected = self.rejected.as_ref() == Some(&service.spec.task.container.image);
        match is_rejected && state == Some(UpdateState::Completed) {
            true => Err("a release that fails is called a success".into()),
            false => Ok(()),
        }
    }
}

/// Whether a connection to the service's port on this host would reach a healthy task, or wait for one.
fn visit(world: &World, host: usize, service: &Service) -> Result<(), String> {
    let (mut serves, mut waits) = (false, false);
    for fact in world.hosts[host].facts.values() {
        match fact {
            Fact::Service(fact) if fact.service == service.id => waits |= fact.expects_task,
            Fact::Member(member) if member.service == service.id && member.serves => {
                let mut found = world
                    .hosts
                    .iter()
                    .filter_map(|it| it.containers.get(&member.task));
                if !found.any(|it| it.is_running() && is_healthy(it)) {
                    return Err(format!(
                        "host {host} sends visitors to {}, which does not serve",
                        member.task
                    ));
                }
                serves = true;
            }
            _ => {}
        }
    }
    match serves || waits {
        true => Ok(()),
        false => Err(format!("host {host} refuses visitors")),
    }
}

fn is_healthy(container: &Container) -> bool {
    matches!(container.health, None | Some(Health::Healthy))
}

impl World {
    pub(super) fn check_watched_services(&mut self) {
        let mut watches = std::mem::take(&mut self.watches);
        for (name, watch) in &mut watches {
            let service = self.checker.reference.service_by_name(name);
            if let Some(Err(what)) = service.map(|service| watch.check(self, service)) {
                self.fail(|| format!("service {name}: {what}"));
            }
        }
        self.watches = watches;
    }
}
