//! `--deploy`: creates the stack, and waits until it answers and is protected.
//!
//! The old project runs again only if the stack has served nobody, and none of its tasks is left.

use super::layout::{is_up, service_of};
use super::progress::{self, Ports};
use super::{Phase, Run, Step, duration, interrupted};
use api_types::Filters;
use api_types::network::Network;
use api_types::routing::Route;
use api_types::service::Service;
use api_types::task::{Task, ended};
use api_types::volume::VolumeList;
use client::{Error, Result, escape};
use commands::service::progress::last_lines_of_task;
use commands::service::{RunArgs, ServiceCommand};
use compose::stack::{NAMESPACE, service_name};
use console::session::Session;
use console::wait::poll;
use deploy::stack::FirstDeploy;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The default of `--timeout`. An application may need a minute to start on a busy host, but the site is down meanwhile.
const ANSWER_LIMIT: Duration = Duration::from_secs(180);
/// How long the same tasks must have run, since one that crashes at its start runs for a moment too.
const STEADY: Duration = Duration::from_secs(5);
/// The pause between two connections to a port, each of which is a record in the audit log.
const PROBE_EVERY: Duration = Duration::from_millis(500);
/// The longest wait for standbys and backups. Large volumes get theirs without this command.
const PROTECTION_LIMIT: Duration = Duration::from_secs(120);
/// The pause between two predictions, which are simulations on the leader.
const PREDICT_EVERY: Duration = Duration::from_secs(1);
/// The longest wait for the stack's tasks to end, beyond their own grace periods.
const STOP_LIMIT: Duration = Duration::from_secs(60);

async fn parts<T: DeserializeOwned>(session: &Session, path: &str, stack: &str) -> Result<Vec<T>> {
    let label = format!("{NAMESPACE}={stack}");
    let filters = Filters::new().add("label", label).to_json();
    session.client.get(path, &[("filters", &filters)]).await
}

/// What the stack has done so far.
#[derive(Default)]
struct Observed {
    /// The services whose containers ran on the old host. A task of theirs that exits has not done its work.
    servers: BTreeSet<String>,
    has_ports: bool,
    /// Whether one of them has ever been open.
    has_opened: bool,
    /// The tasks that have accepted a connection.
    open_tasks: BTreeSet<String>,
    /// Whether a port could not be probed in the last round.
    is_in_doubt: bool,
    /// Why services do not work, and the last task of each that has ended or else its first, by their names.
    lacks: BTreeMap<String, (String, String)>,
    /// The tasks that serve.
    serving: BTreeSet<String>,
}

impl Observed {
    /// Whether it is certain that no visitor has written to the stack.
    fn is_unreached(&self) -> bool {
        self.has_ports && !self.has_opened && !self.is_in_doubt
    }

    async fn update(&mut self, session: &Session, stack: &str) -> Result<()> {
        let services: Vec<Service> = parts(session, "/services", stack).await?;
        let tasks: Vec<Task> = parts(session, "/tasks", stack).await?;
        let routes: Vec<Route> = session.client.get("/routes", &[]).await?;
        let networks: Vec<Network> = session.client.get("/networks", &[]).await?;
        if services.is_empty() {
            return Err(Error::Failed(format!(
                "stack {stack} was removed meanwhile"
            )));
        }
        (self.lacks, self.is_in_doubt) = (BTreeMap::new(), false);
        let serving = tasks.iter().filter(|it| progress::serves(it));
        self.serving = serving.map(|it| it.id.clone()).collect();
        for service in &services {
            let own = Vec::from_iter(tasks.iter().filter(|it| it.service_id == service.id));
            let (ports, mut is_open) = (Ports::of(service, &routes, &networks), false);
            self.has_ports |= ports.exist();
            for task in own.iter().filter(|it| progress::serves(it)) {
                is_open = is_open || ports.has_other || self.accepts(session, task, &ports).await;
            }
            self.has_opened |= is_open;
            for task in own.iter().filter(|it| ports.reach_before_health(it)) {
                let is_unknown = ports.has_other || ports.has_host_network;
                self.has_opened =
                    self.has_opened || is_unknown || self.accepts(session, task, &ports).await;
            }
            let may_exit = !self.servers.contains(&service.spec.name);
            if let Some(why) = progress::lack(service, &own, &ports, is_open, may_exit) {
                let telling =
                    (own.iter()).max_by_key(|it| (ended(&it.status.state), it.created_at));
                let task = telling.map(|it| it.id.clone()).unwrap_or_default();
                self.lacks.insert(service.spec.name.clone(), (why, task));
            }
        }
        Ok(())
    }

    /// Connects from the task's own node, since this computer may not reach the port.
    async fn accepts(&mut self, session: &Session, task: &Task, ports: &Ports) -> bool {
        let container = task.status.container_status.clone().unwrap_or_default();
        let (node, container) = (escape(&task.node_id), escape(&container.container_id));
        let path = format!("/nodes/{node}/engine/containers/{container}/forward");
        for port in ports.tcp.iter().map(u32::to_string) {
            if self.open_tasks.contains(&task.id) {
                break;
            }
            match (session
                .client
                .hijack(&path, &[("port", &port)], None::<&()>))
            .await
            {
                Ok(_) => drop(self.open_tasks.insert(task.id.clone())),
                // The port is closed, or the container has ended.
                Err(Error::Api {
                    status: 404 | 409, ..
                }) => {}
                Err(_) => self.is_in_doubt = true,
            }
        }
        self.open_tasks.contains(&task.id)
    }
}

impl Run<'_> {
    /// `began` is when the project was told to stop.
    pub(super) async fn deploy(
        &mut self,
        deploy: &FirstDeploy,
        steps: &[Step<'_>],
        began: Instant,
    ) -> Result<String> {
        let name = &self.old.project.name;
        self.phase = Phase::Deploying;
        if let Err(error) = deploy.run(self.session).await {
            let services = parts::<Service>(self.session, "/services", name).await;
            if services.map_err(|it| self.unknown(&it))?.is_empty() {
                self.phase = Phase::Copying;
                let state = self.start_again().await;
                return Err(Error::Failed(format!(
                    "the deploy has created no service: {error}.{state}"
                )));
            }
            self.session.console.line_err(format!("WARNING: {error}"));
        }
        self.watch(Some((steps, began))).await
    }

    fn unknown(&self, error: &Error) -> Error {
        Error::Failed(format!("{error}. {}", self.advice_to_go_on()))
    }

    /// What to do about a stack whose state is unknown.
    pub(super) fn advice_to_go_on(&self) -> String {
        let (name, host) = (&self.old.project.name, &self.old.info.name);
        format!(
            "The stack may have visitors, so the project stays stopped on {host}. See 'starling stack ps {name}', or repeat the command to go on"
        )
    }

    /// `own` is given if this run has deployed the stack. An earlier one may have writes that the old host lacks.
    pub(super) async fn watch(&mut self, own: Option<(&[Step<'_>], Instant)>) -> Result<String> {
        let (name, host) = (&self.old.project.name, &self.old.info.name);
        let (limit, start) = (self.args.timeout.unwrap_or(ANSWER_LIMIT), Instant::now());
        self.phase = Phase::Deploying;
        let line = format!(
            "stack {name}: waiting for its services, at most {}s",
            limit.as_secs()
        );
        self.session.console.line(line)?;
        let (mut seen, mut steady) = (Observed::default(), None::<(BTreeSet<String>, Instant)>);
        let running = self.old.project.containers.iter().filter(|it| is_up(it));
        seen.servers = (running.map(|it| service_name(name, service_of(it)))).collect();
        let waited = poll(self.session, async |session: &mut Session| {
            seen.update(session, name).await?;
            steady.take_if(|it| it.0 != seen.serving || !seen.lacks.is_empty());
            if seen.lacks.is_empty() {
                let (_, since) = steady.get_or_insert((seen.serving.clone(), Instant::now()));
                if since.elapsed() >= STEADY {
                    return Ok(Some(Some(*since)));
                }
            }
            let grace = if seen.lacks.is_empty() {
                2 * STEADY
            } else {
                Duration::ZERO
            };
            if start.elapsed() > limit + grace {
                return Ok(Some(None));
            }
            tokio::time::sleep(PROBE_EVERY).await;
            Ok(None)
        });
        let waited = waited.await.map_err(|it| self.unknown(&it))?;
        let Some(since) = waited.ok_or(interrupted())? else {
            return Err(self.give_up(&mut seen, own.map(|it| it.0)).await);
        };
        let verb = if seen.has_ports { "answer" } else { "run" };
        let after = own.map(|it| format!(", {} after the stop", duration(since - it.1)));
        let line = format!(
            "stack {name}: its services {verb}{}",
            after.unwrap_or_default()
        );
        self.session.console.line(line)?;
        let lacks = match self.protection().await {
            Err(error @ Error::Exit(_)) => return Err(error),
            Err(error) => [format!("it could not be examined: {error}")].into(),
            Ok(lacks) => lacks,
        };
        for lack in &lacks {
            self.session.console.line_err(format!("WARNING: {lack}"));
        }
        let state = match lacks.is_empty() {
            true => "and is protected",
            false => "but is not fully protected",
        };
        Ok(format!(
            "Stack {name} runs, {state}. The project is stopped on {host}, and keeps its data.\nDeploy later releases with '{}'. Add --build once if it builds images, because those are copies.",
            self.later_deploy()
        ))
    }

    /// The command for later releases. The stack remembers the flags for files in the checkout.
    fn later_deploy(&self) -> String {
        let mut files = self.args.stack.files_or(self.started.clone());
        files.profiles.clear();
        for paths in [&mut files.files, &mut files.env_files] {
            if paths
                .iter()
                .all(|it| !it.starts_with('/') && !it.starts_with(".."))
            {
                paths.clear();
            }
        }
        let flags = super::files::deploy_flags(&files);
        format!("starling stack deploy {flags}{}", self.old.project.name)
    }

    async fn protection(&mut self) -> Result<BTreeSet<String>> {
        let (name, start) = (&self.old.project.name, Instant::now());
        (self.session.console).line(format!(
            "stack {name}: waiting for its standbys and backups"
        ))?;
        let services: Vec<Service> = parts(self.session, "/services", name).await?;
        let is_own = |name: &String| services.iter().any(|it| it.spec.name == *name);
        let path = format!("/stacks/{}/protection", escape(name));
        let swarm = self.session.client.get(&path, &[]).await?;
        let lacks = poll(self.session, async |session: &mut Session| {
            let query = [("claims", "1"), ("services", "1")];
            let list: VolumeList = session.client.get("/volumes", &query).await?;
            let mut claims = list.starling.map(|it| it.claims).unwrap_or_default();
            claims.retain(|it| it.services.iter().any(is_own));
            let what_if = session.client.get("/swarm/what-if", &[]).await?;
            let (lacks, is_coming) = progress::unprotected(name, &swarm, &claims, &what_if);
            if !is_coming || start.elapsed() > PROTECTION_LIMIT {
                return Ok(Some(lacks));
            }
            tokio::time::sleep(PREDICT_EVERY).await;
            Ok(None)
        });
        lacks.await?.ok_or(interrupted())
    }

    /// Says what is wrong, and goes back if nobody can have reached the stack.
    async fn give_up(&mut self, seen: &mut Observed, steps: Option<&[Step<'_>]>) -> Error {
        let (name, host) = (&self.old.project.name, &self.old.info.name);
        let mut text = String::new();
        for (service, (why, task)) in &seen.lacks {
            let lines = last_lines_of_task(self.session, service, task).await;
            text += &format!("service {service}: {why}{lines}\n");
        }
        if seen.lacks.is_empty() {
            text += "The stack's tasks keep restarting.\n";
        }
        // A port may have opened while the logs were read.
        let is_current = seen.update(self.session, name).await.is_ok();
        let may_return = is_current && seen.is_unreached() && !self.old.running().is_empty();
        let (true, Some(steps)) = (may_return, steps) else {
            return Error::Failed(format!(
                "{text}Stack {name} does not work yet. It stays as it is, and the project stays stopped on {host}. Correct the files, and run '{}'",
                self.later_deploy()
            ));
        };
        self.phase = Phase::Returning;
        if let Err(error) = self.stop_stack().await {
            return Error::Failed(format!("{text}{error}. {}", self.advice_to_return()));
        }
        self.phase = Phase::Copying;
        let state = self.start_again().await;
        let flags = String::from_iter(steps.iter().map(|it| format!(" --overwrite {}", it.0.name)));
        Error::Failed(format!(
            "{text}No port of stack {name} has opened, so it was stopped, and keeps its volumes.{state}\nTo try again, run 'starling stack rm {name}', and repeat the command{}{flags}",
            if flags.is_empty() { "" } else { " with" }
        ))
    }

    /// What to do about a stack that may not have stopped.
    pub(super) fn advice_to_return(&self) -> String {
        let (old, name) = (self.old, &self.old.project.name);
        format!(
            "No port of stack {name} has opened, but it may still run, so the project stays stopped. Run 'starling stack rm --detach=false {name}', and then on {}: {} start {}",
            old.info.name,
            old.program(),
            old.running().join(" ")
        )
    }

    /// Returns once every task is known to have ended, also on a node that is down.
    async fn stop_stack(&mut self) -> Result<()> {
        let name = &self.old.project.name;
        let services: Vec<Service> = parts(self.session, "/services", name).await?;
        let containers = services
            .iter()
            .flat_map(|it| &it.spec.task_template.container_spec);
        let graces = containers.filter_map(|it| it.stop_grace_period);
        let limit = STOP_LIMIT + Duration::from_nanos(graces.max().unwrap_or(0).unsigned_abs());
        let mut stop = RunArgs::default();
        stop.services = services.into_iter().map(|it| it.spec.name).collect();
        let mut quiet = Session {
            client: self.session.client.under(""),
            console: self.session.console.aside(true),
            config: None,
        };
        let (stop, mut left) = (ServiceCommand::Stop(stop), None);
        let stopped = tokio::time::timeout(limit, async {
            commands::service::run(&mut quiet, &stop).await?;
            let gone = poll(&mut quiet, async |session: &mut Session| {
                let tasks: Vec<Task> = parts(session, "/tasks", name).await?;
                left = tasks.into_iter().find(|it| !ended(&it.status.state));
                Ok(left.is_none().then_some(()))
            });
            gone.await?.ok_or(interrupted())
        });
        let stopped = stopped.await;
        stopped.unwrap_or_else(|_| {
            let seen = left.map(|it| format!(": task {} is {}", it.id, it.status.state));
            Err(Error::Failed(format!(
                "the stack has not stopped within {}s{}",
                limit.as_secs(),
                seen.unwrap_or_default()
            )))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Observed;

    #[test]
    fn only_a_stack_whose_ports_were_all_closed_gives_way() {
        let is_unreached = |has_ports, has_opened, is_in_doubt| {
            let seen = Observed {
                has_ports,
                has_opened,
                is_in_doubt,
                ..Observed::default()
            };
            seen.is_unreached()
        };
        assert!(is_unreached(true, false, false));
        assert!(!is_unreached(false, false, false), "a worker has no port");
        assert!(!is_unreached(true, true, false) && !is_unreached(true, false, true));
    }
}
