//! Executes a plan. A container is stopped only after its replacement is created and its dependencies are ready.

use super::containers::{CONTAINER, about};
use super::context::{ProjectContext, ignore_not_found, peers, temporary_name};
use super::up::Up;
use crate::project::invalid;
use client::{Error, Result};
use compose::containers::{
    Action, Existing, Found, Peer, Peers, Step, Template, Templates, UpPlan, inherit_volumes,
    labels, namespaces, needs_peers,
};
use console::session::object;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

/// The annotation that makes a container wait for another's aliases and ports until it is told to take over.
const SUCCEEDS: &str = "starling.succeeds";
/// How long a container keeps running after its successor has taken over. Clients may cache its address for 3 s.
const DRAIN: Duration = Duration::from_secs(3);
/// How long a container without a health check must run to count as ready, unless `monitor` is set. Same as in a swarm.
const DEFAULT_MONITOR: Duration = Duration::from_secs(5);
const CREATING: [&str; 2] = ["Creating", "Created"];

pub(super) struct Convergence<'a> {
    pub(super) ctx: &'a ProjectContext,
    pub(super) up: &'a Up,
    pub(super) templates: Templates,
    pub(super) found: Found,
    pub(super) plan: UpPlan,
}

/// The work for one service.
struct Work<'a> {
    whole: &'a Convergence<'a>,
    ctx: &'a ProjectContext,
    template: &'a Template,
    peers: &'a Peers,
}

impl Convergence<'_> {
    /// Executes the plan and returns the resulting containers of all services.
    pub(super) async fn run(&self) -> Result<Peers> {
        let (ctx, plan, grace) = (self.ctx, &self.plan, self.up.grace);
        ctx.all(
            plan.removals
                .iter()
                .map(|(it, _)| ctx.remove(it, grace, false)),
        )
        .await?;
        ctx.all(plan.stops.iter().map(|(it, _)| ctx.stop(it, grace)))
            .await?;
        self.create_shared().await?;
        let stopped = || {
            plan.stops
                .iter()
                .map(|(it, _)| it)
                .filter(|it| it.is_replica())
        };
        let again = async |it: &Existing| ctx.start(it.service(), &it.peer()).await;
        ctx.all(stopped().filter(|it| !ctx.has(it)).map(&again))
            .await?;

        let made = self.create_new_containers().await?;
        let known = RefCell::new(peers(&self.found.containers));
        let service = async |name: &str| {
            if let Some(template) = self.templates.get(name) {
                let peers = known.borrow().clone();
                let own = self.work(template, &peers).run(&made).await?;
                known.borrow_mut().insert(name.to_owned(), own);
            } else if stopped().any(|it| it.service() == name) {
                // The service of a one-off has no steps.
                let peers = known.borrow().clone();
                ctx.await_dependencies(ctx.project.service(name).map_err(invalid)?, &peers)
                    .await?;
                ctx.all(stopped().filter(|it| it.service() == name).map(&again))
                    .await?;
            }
            Ok(())
        };
        ctx.upwards(service).await?;
        Ok(known.into_inner())
    }

    fn work<'a>(&'a self, template: &'a Template, peers: &'a Peers) -> Work<'a> {
        Work {
            whole: self,
            ctx: self.ctx,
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

    async fn create_shared(&self) -> Result<()> {
        let ProjectContext {
            client, progress, ..
        } = self.ctx;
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
                    // A concurrent command for this project created it first.
                    Err(Error::Api {
                        code: Some(notation::reason::Code::AlreadyExists),
                        ..
                    }) => Ok(()),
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
        let (networks, volumes) = tokio::join!(self.ctx.all(networks), self.ctx.all(volumes));
        networks.and(volumes).map(drop)
    }

    /// Creates the containers that neither replace nor refer to another, and so need not wait. Returns them by name.
    async fn create_new_containers(&self) -> Result<BTreeMap<String, Peer>> {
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
        let made = self.ctx.all(each).await?;
        Ok(made
            .into_iter()
            .map(|peer| (peer.name.clone(), peer))
            .collect())
    }
}

impl Work<'_> {
    async fn run(&self, made: &BTreeMap<String, Peer>) -> Result<Vec<Peer>> {
        let (service, steps) = (&self.template.service, self.whole.steps(self.template));
        // Wait even if the containers are unchanged: their migration may be new, and its failure must fail this
        // command.
        if !self.whole.up.options.no_start && !steps.is_empty() {
            self.ctx.await_dependencies(service, self.peers).await?;
        }
        let replaces = |step: &Step| matches!(step.action, Action::Recreate | Action::StartFirst);
        let update = service.deploy.update_config.as_ref();
        let at_once = update
            .map(|it| it.parallelism.unwrap_or(1))
            .filter(|it| *it > 0 && steps.iter().any(replaces));
        let at_once = at_once
            .and_then(|it| usize::try_from(it).ok())
            .unwrap_or(usize::MAX);
        // Service-wide `pre_start` hooks run with the first container, before the others, unless a container keeps
        // running.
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
                self.ctx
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
        let ctx = self.ctx;
        let peer = match (&step.old, step.action, made) {
            (None, _, Some(made)) => made.clone(),
            (None, _, None) => self.make(step).await?,
            (Some(old), Action::StartFirst, _) => return self.relieve(step, old, prepares).await,
            (Some(old), Action::Recreate, _) if self.may_return_to(old) => {
                return self.exchange(step, old, prepares).await;
            }
            (Some(old), Action::Recreate, _) => {
                self.replace(step, old, self.make(step).await?).await?
            }
            (Some(old), ..) => self.rename(old.peer(), step).await?,
        };
        match (step.action, &step.old) {
            (Action::Keep, Some(old)) => ctx.progress.say(
                CONTAINER,
                &peer.name,
                &console::table::capitalized(&old.summary.state),
            ),
            (Action::Restart, Some(old)) => ctx.restart(old, self.whole.up.grace).await?,
            (Action::Unpause, _) => ctx.set_paused(&peer, false).await?,
            _ if self.whole.up.options.no_start => {}
            _ => self.start(&peer, prepares).await?,
        }
        Ok(peer)
    }

    async fn start(&self, peer: &Peer, prepares: bool) -> Result<()> {
        self.ctx
            .prepare(&self.template.name, peer, prepares, self.peers)
            .await?;
        self.ctx.start(&self.template.name, peer).await
    }

    /// Creates a container. A replacement has a temporary name until the old container is removed.
    async fn make(&self, step: &Step) -> Result<Peer> {
        let mut request = self
            .template
            .replica(step.number, self.peers)
            .map_err(invalid)?;
        let image = self.whole.found.images.get(&request.config.image);
        request
            .config
            .labels
            .extend(image.map(|it| (labels::IMAGE.to_owned(), it.id.clone())));
        let Some(old) = step.old.as_ref().map(|it| &it.summary) else {
            let made = self.ctx.create(self.template, &step.name, &request);
            return self
                .ctx
                .progress
                .during(CONTAINER, &step.name, CREATING, made)
                .await;
        };
        self.ctx.progress.say(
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
        if step.action == Action::StartFirst {
            request
                .host_config
                .annotations
                .insert(SUCCEEDS.to_owned(), old.id.clone());
        }
        self.ctx
            .create(
                self.template,
                &temporary_name(&old.id, &step.name),
                &request,
            )
            .await
    }

    fn is_stopped_first(&self, old: &Existing) -> bool {
        let mut stops = self.whole.plan.stops.iter();
        stops.any(|(it, _)| it.summary.id == old.summary.id)
    }

    fn may_return_to(&self, old: &Existing) -> bool {
        let exists = |id| self.peers.values().flatten().any(|peer| peer.id == id);
        old.summary.state == "running"
            && !self.whole.up.options.no_start
            && !self.is_stopped_first(old)
            && old.shares().all(exists)
            // On the default bridge, other containers' links follow a renamed container and would break when it is
            // removed.
            && !old.is_on("bridge")
    }

    /// Stops the old container first, but removes it only after the new one has started. If the start fails, restarts
    /// the old one.
    async fn exchange(&self, step: &Step, old: &Existing, prepares: bool) -> Result<Peer> {
        let (ctx, service) = (self.ctx, &self.template.name);
        let new = self.make(step).await?;
        ctx.stop(old, self.whole.up.grace).await?;
        ctx.post_action(
            &old.peer(),
            "/rename",
            &[("name", &temporary_name(&new.id, &step.name))],
        )
        .await?;
        let new = self.rename(new, step).await?;
        ctx.progress.say(CONTAINER, &step.name, "Recreated");
        let started = self.start(&new, prepares).await;
        // A failed `post_start` hook leaves the new container running.
        if let Err(err) = &started
            && ctx
                .until(&new, |state| Some(Ok(state.status == "created")))
                .await?
        {
            ctx.delete(&new, true).await?;
            let back = async {
                ctx.post_action(&old.peer(), "/rename", &[("name", old.name())])
                    .await?;
                ctx.post_action(&old.peer(), "/start", &[]).await?;
                // The hooks are those of the new version, and may not work in the old container.
                if let Err(err) = ctx
                    .hooks(service, &old.peer(), "post_start", |it| &it.post_start)
                    .await
                {
                    ctx.progress.warn(err);
                }
                // The old container's namespaces were destroyed when it stopped.
                let inside = self.whole.found.containers.iter().filter(|it| {
                    let template = self.whole.templates.get(it.service());
                    it.is_up()
                        && it.shares().any(|id| id == old.summary.id)
                        && template
                            .is_some_and(|it| namespaces(&it.service).any(|it| it == service))
                });
                ctx.all(inside.map(|it| ctx.restart(it, self.whole.up.grace)))
                    .await
                    .map(drop)
            };
            return Err(Error::Failed(match back.await {
                Ok(()) => format!(
                    "{} was not replaced and is running again: {err}",
                    old.name()
                ),
                Err(other) => format!("{err}\nThe old container could not be restarted: {other}"),
            }));
        }
        ctx.delete(&old.peer(), false).await?;
        started.map(|()| new)
    }

    async fn replace(&self, step: &Step, old: &Existing, new: Peer) -> Result<Peer> {
        if !self.is_stopped_first(old) {
            self.ctx.stop(old, self.whole.up.grace).await?;
        }
        self.ctx.delete(&old.peer(), false).await?;
        let new = self.rename(new, step).await?;
        self.ctx.progress.say(CONTAINER, &step.name, "Recreated");
        Ok(new)
    }

    async fn rename(&self, peer: Peer, step: &Step) -> Result<Peer> {
        if peer.name != step.name {
            self.ctx
                .post_action(&peer, "/rename", &[("name", &step.name)])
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
            self.ctx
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
            self.ctx
                .show_log_tail(&new, self.template.service.tty)
                .await;
            self.ctx.delete(&new, true).await?;
            return Err(Error::Failed(format!(
                "{} was not replaced and keeps running: {err}",
                old.name()
            )));
        }
        self.replace(step, old, new).await
    }

    /// Moves traffic to the new container. If that exits meanwhile, the daemon routes clients to the old one again.
    async fn take_over(&self, new: &Peer) -> Result<()> {
        let update = self.template.service.deploy.update_config.as_ref();
        let monitor = update.map(|it| Duration::from_nanos(it.monitor.unsigned_abs()));
        let mut monitor = monitor.filter(|it| !it.is_zero());
        if !self.ctx.await_health(new).await? {
            self.ctx
                .observe_for(new, monitor.take().unwrap_or(DEFAULT_MONITOR))
                .await?;
        }
        // Docker's daemon has no such route: there, the container has had its aliases since it started.
        ignore_not_found(self.ctx.post_action(new, "/take-over", &[]).await)?;
        self.ctx
            .observe_for(new, monitor.unwrap_or_default().max(DRAIN))
            .await
    }
}
