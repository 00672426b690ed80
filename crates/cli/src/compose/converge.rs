//! Carries a plan out. A container is stopped only when its replacement is made and all that this needs is ready.

use super::containers::{CONTAINER, about};
use super::site::{Site, aside, if_there, peers};
use super::up::Up;
use crate::error::{Error, Result};
use crate::session::object;
use compose::containers::{
    Action, Existing, Found, Peer, Peers, Plan, Step, Template, Templates, inherit_volumes, labels,
    namespaces, needs_peers,
};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

/// With this annotation a container waits for the aliases and ports of another until it is told to take over.
const SUCCEEDS: &str = "starling.succeeds";
/// So long a container runs on after its successor has taken over: clients may remember its address for 3 s.
const DRAIN: Duration = Duration::from_secs(3);
/// So long one without a health check must run before it counts as ready, unless `monitor` says otherwise; as in a swarm.
const DEFAULT_MONITOR: Duration = Duration::from_secs(5);
const CREATING: [&str; 2] = ["Creating", "Created"];

pub(super) struct Convergence<'a> {
    pub(super) site: &'a Site,
    pub(super) up: &'a Up,
    pub(super) templates: Templates,
    pub(super) found: Found,
    pub(super) plan: Plan,
}

/// The part of one service.
struct Work<'a> {
    whole: &'a Convergence<'a>,
    site: &'a Site,
    template: &'a Template,
    peers: &'a Peers,
}

impl Convergence<'_> {
    /// The containers that all services have then.
    pub(super) async fn run(&self) -> Result<Peers> {
        let (site, plan, grace) = (self.site, &self.plan, self.up.grace);
        site.all(
            plan.removals
                .iter()
                .map(|(it, _)| site.remove(it, grace, false)),
        )
        .await?;
        site.all(plan.stops.iter().map(|(it, _)| site.stop(it, grace)))
            .await?;
        self.make_shared().await?;
        let stopped = || {
            plan.stops
                .iter()
                .map(|(it, _)| it)
                .filter(|it| it.is_replica())
        };
        let again = async |it: &Existing| site.start(it.service(), &it.peer()).await;
        site.all(stopped().filter(|it| !site.has(it)).map(&again))
            .await?;

        let made = self.make_new().await?;
        let known = RefCell::new(peers(&self.found.containers));
        let service = async |name: &str| {
            if let Some(template) = self.templates.get(name) {
                let peers = known.borrow().clone();
                let own = self.work(template, &peers).run(&made).await?;
                known.borrow_mut().insert(name.to_owned(), own);
            } else if stopped().any(|it| it.service() == name) {
                // The service of a one-off has no steps.
                let peers = known.borrow().clone();
                site.await_dependencies(site.project.service(name)?, &peers)
                    .await?;
                site.all(stopped().filter(|it| it.service() == name).map(&again))
                    .await?;
            }
            Ok(())
        };
        site.upwards(service).await?;
        Ok(known.into_inner())
    }

    fn work<'a>(&'a self, template: &'a Template, peers: &'a Peers) -> Work<'a> {
        Work {
            whole: self,
            site: self.site,
            template,
            peers,
        }
    }

    fn steps(&self, template: &Template) -> &[Step] {
        self.plan
            .steps
            .get(&template.name)
            .map_or(&[], Vec::as_slice)
    }

    async fn make_shared(&self) -> Result<()> {
        let Site {
            client, progress, ..
        } = self.site;
        let networks = self.plan.networks.iter().map(|step| {
            let name = &step.request.name;
            progress.during("Network", name, CREATING, async move {
                if !step.changes.is_empty() {
                    client.delete(&object("/networks", name, "")?, &[]).await?;
                }
                match client
                    .post("/networks/create", &[], Some(&step.request))
                    .await
                {
                    // Another command of this project was quicker.
                    Err(Error::Api {
                        status: 409,
                        message,
                    }) if message.contains("already exists") => Ok(()),
                    made => made.map(drop).map_err(about(name)),
                }
            })
        });
        let volumes = self.plan.volumes.iter().map(|request| {
            progress.during(
                "Volume",
                &request.name,
                CREATING,
                client.post("/volumes/create", &[], Some(request)),
            )
        });
        let (networks, volumes) = tokio::join!(self.site.all(networks), self.site.all(volumes));
        networks.and(volumes).map(drop)
    }

    /// What replaces nothing and names nobody waits for nobody. By name.
    async fn make_new(&self) -> Result<BTreeMap<String, Peer>> {
        let nobody = &Peers::new();
        let free = self
            .templates
            .values()
            .filter(|it| !needs_peers(&it.service));
        let each = free.flat_map(|template| {
            let new = self
                .steps(template)
                .iter()
                .filter(|step| step.action == Action::Create);
            new.map(move |step| async move { self.work(template, nobody).make(step).await })
        });
        let made = self.site.all(each).await?;
        Ok(made
            .into_iter()
            .map(|peer| (peer.name.clone(), peer))
            .collect())
    }
}

impl Work<'_> {
    async fn run(&self, made: &BTreeMap<String, Peer>) -> Result<Vec<Peer>> {
        let (service, steps) = (&self.template.service, self.whole.steps(self.template));
        // Also for those that stay: their migration may be new, and its failure is this command's.
        if !self.whole.up.wishes.no_start && !steps.is_empty() {
            self.site.await_dependencies(service, self.peers).await?;
        }
        let replaces = |step: &Step| matches!(step.action, Action::Recreate | Action::Relieve);
        let update = service.deploy.update_config.as_ref();
        let at_once = update
            .map(|it| it.parallelism.unwrap_or(1))
            .filter(|it| *it > 0 && steps.iter().any(replaces));
        let at_once = at_once
            .and_then(|it| usize::try_from(it).ok())
            .unwrap_or(usize::MAX);
        // What prepares the whole service runs with its first container, before the others, unless one of them stays up.
        let stays_up = |step: &Step| {
            matches!(
                step.action,
                Action::Keep | Action::Unpause | Action::Restart
            )
        };
        let mut prepares = !service.pre_start.is_empty() && !steps.iter().any(stays_up);
        let (mut left, mut all) = (steps, Vec::new());
        while !left.is_empty() {
            let (batch, rest) = left.split_at(if prepares { 1 } else { at_once.min(left.len()) });
            all.extend(
                self.site
                    .all(
                        batch
                            .iter()
                            .map(|step| self.step(step, made.get(&step.name), prepares)),
                    )
                    .await?,
            );
            if let Some(update) =
                update.filter(|_| batch.iter().any(replaces) && rest.iter().any(replaces))
            {
                tokio::time::sleep(Duration::from_nanos(update.delay.unsigned_abs())).await;
            }
            (left, prepares) = (rest, false);
        }
        Ok(all)
    }

    async fn step(&self, step: &Step, made: Option<&Peer>, prepares: bool) -> Result<Peer> {
        let site = self.site;
        let peer = match (&step.old, step.action, made) {
            (None, _, Some(made)) => made.clone(),
            (None, _, None) => self.make(step).await?,
            (Some(old), Action::Relieve, _) => return self.relieve(step, old, prepares).await,
            (Some(old), Action::Recreate, _) if self.may_return_to(old) => {
                return self.exchange(step, old, prepares).await;
            }
            (Some(old), Action::Recreate, _) => {
                self.replace(step, old, self.make(step).await?).await?
            }
            (Some(old), ..) => self.rename(old.peer(), step).await?,
        };
        match (step.action, &step.old) {
            (Action::Keep, Some(old)) => site.progress.say(
                CONTAINER,
                &peer.name,
                &crate::table::capitalized(&old.summary.state),
            ),
            (Action::Restart, Some(old)) => site.restart(old, self.whole.up.grace).await?,
            (Action::Unpause, _) => site.freeze(&peer, false).await?,
            _ if self.whole.up.wishes.no_start => {}
            _ => self.start(&peer, prepares).await?,
        }
        Ok(peer)
    }

    async fn start(&self, peer: &Peer, prepares: bool) -> Result<()> {
        self.site
            .prepare(&self.template.name, peer, prepares, self.peers)
            .await?;
        self.site.start(&self.template.name, peer).await
    }

    /// A replacement has a name of its own until the old one is gone.
    async fn make(&self, step: &Step) -> Result<Peer> {
        let mut request = self.template.replica(step.number, self.peers)?;
        let image = self.whole.found.images.get(&request.config.image);
        request
            .config
            .labels
            .extend(image.map(|it| (labels::IMAGE.to_owned(), it.id.clone())));
        let Some(old) = step.old.as_ref().map(|it| &it.summary) else {
            let made = self.site.create(self.template, &step.name, &request);
            return self
                .site
                .progress
                .during(CONTAINER, &step.name, CREATING, made)
                .await;
        };
        self.site.progress.say(
            CONTAINER,
            &step.name,
            &format!("Recreate ({})", step.reasons.join("; ")),
        );
        request.config.labels.insert(
            labels::REPLACE.to_owned(),
            format!("{}-{}", self.template.name, step.number),
        );
        if !self.whole.up.renew_volumes {
            inherit_volumes(&mut request, image, &old.mounts);
        }
        if step.action == Action::Relieve {
            request
                .host_config
                .annotations
                .insert(SUCCEEDS.to_owned(), old.id.clone());
        }
        self.site
            .create(self.template, &aside(&old.id, &step.name), &request)
            .await
    }

    fn is_in_the_way(&self, old: &Existing) -> bool {
        let mut stops = self.whole.plan.stops.iter();
        stops.any(|(it, _)| it.summary.id == old.summary.id)
    }

    fn may_return_to(&self, old: &Existing) -> bool {
        let is_there = |id| self.peers.values().flatten().any(|peer| peer.id == id);
        old.summary.state == "running"
            && !self.whole.up.wishes.no_start
            && !self.is_in_the_way(old)
            && old.shares().all(is_there)
            // There, others' links follow a container that is renamed, and would end with it.
            && !old.is_on("bridge")
    }

    /// The old one stops first, but goes only when the new one has started. If that cannot, the old one runs again.
    async fn exchange(&self, step: &Step, old: &Existing, prepares: bool) -> Result<Peer> {
        let (site, service) = (self.site, &self.template.name);
        let new = self.make(step).await?;
        site.stop(old, self.whole.up.grace).await?;
        site.order(
            &old.peer(),
            "/rename",
            &[("name", &aside(&new.id, &step.name))],
        )
        .await?;
        let new = self.rename(new, step).await?;
        site.progress.say(CONTAINER, &step.name, "Recreated");
        let started = self.start(&new, prepares).await;
        // A `post_start` that fails leaves it running.
        if let Err(err) = &started
            && site
                .until(&new, |state| Some(Ok(state.status == "created")))
                .await?
        {
            site.delete(&new, true).await?;
            let back = async {
                site.order(&old.peer(), "/rename", &[("name", old.name())])
                    .await?;
                site.order(&old.peer(), "/start", &[]).await?;
                // They are those of the new version, and may not fit.
                if let Err(err) = site
                    .hooks(service, &old.peer(), "post_start", |it| &it.post_start)
                    .await
                {
                    site.progress.warn(err);
                }
                // Its namespaces have ended with its run.
                let inside = self.whole.found.containers.iter().filter(|it| {
                    let template = self.whole.templates.get(it.service());
                    it.is_up()
                        && it.shares().any(|id| id == old.summary.id)
                        && template
                            .is_some_and(|it| namespaces(&it.service).any(|it| it == service))
                });
                site.all(inside.map(|it| site.restart(it, self.whole.up.grace)))
                    .await
                    .map(drop)
            };
            return Err(Error::Failed(match back.await {
                Ok(()) => format!("{} is not replaced and runs again: {err}", old.name()),
                Err(other) => format!("{err}\nThe old one does not start again: {other}"),
            }));
        }
        site.delete(&old.peer(), false).await?;
        started.map(|()| new)
    }

    async fn replace(&self, step: &Step, old: &Existing, new: Peer) -> Result<Peer> {
        if !self.is_in_the_way(old) {
            self.site.stop(old, self.whole.up.grace).await?;
        }
        self.site.delete(&old.peer(), false).await?;
        let new = self.rename(new, step).await?;
        self.site.progress.say(CONTAINER, &step.name, "Recreated");
        Ok(new)
    }

    async fn rename(&self, peer: Peer, step: &Step) -> Result<Peer> {
        if peer.name != step.name {
            self.site
                .order(&peer, "/rename", &[("name", &step.name)])
                .await?;
        }
        Ok(Peer {
            name: step.name.clone(),
            ..peer
        })
    }

    async fn relieve(&self, step: &Step, old: &Existing, prepares: bool) -> Result<Peer> {
        let new = match &step.successor {
            Some(new) => new.clone(),
            None => self.make(step).await?,
        };
        let proved = async {
            if step.successor.is_none() {
                self.start(&new, prepares).await?;
            }
            self.site
                .progress
                .during(
                    CONTAINER,
                    &new.name,
                    ["Waiting", "Healthy"],
                    self.take_over(&new),
                )
                .await
        };
        if let Err(err) = proved.await {
            self.site
                .show_last_words(&new, self.template.service.tty)
                .await;
            self.site.delete(&new, true).await?;
            return Err(Error::Failed(format!(
                "{} is not replaced and runs on: {err}",
                old.name()
            )));
        }
        self.replace(step, old, new).await
    }

    /// When the new one ends meanwhile, the daemon leads clients to the old one again.
    async fn take_over(&self, new: &Peer) -> Result<()> {
        let update = self.template.service.deploy.update_config.as_ref();
        let monitor = update.map(|it| Duration::from_nanos(it.monitor.unsigned_abs()));
        let mut monitor = monitor.filter(|it| !it.is_zero());
        if !self.site.await_health(new).await? {
            self.site
                .observe_for(new, monitor.take().unwrap_or(DEFAULT_MONITOR))
                .await?;
        }
        // Docker's daemon has no such call: there it has had its names from its start.
        if_there(self.site.order(new, "/take-over", &[]).await)?;
        self.site
            .observe_for(new, monitor.unwrap_or_default().max(DRAIN))
            .await
    }
}
