//! The context that all Compose commands share: a project and its daemon.

use super::ComposeArgs;
use super::progress::Progress;
use crate::project::{self, invalid};
use api_types::Filters;
use api_types::container::Summary;
use api_types::volume::Volume;
use client::{Client, Error, Result};
use compose::containers::{Existing, Peers, labels};
use compose::{Options, Project};
use console::session::Session;
use futures_util::future::join_all;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

/// The maximum number of concurrent calls. Each needs a connection, and a process has about a thousand file
/// descriptors.
const CONCURRENCY: usize = 64;
/// The length of the ID in a temporary name, as in Docker Compose.
const SHORT_ID: usize = 12;

/// Clones differ in their projects only.
#[derive(Clone)]
pub(super) struct ProjectContext {
    pub(super) project: Project,
    pub(super) client: Rc<Client>,
    pub(super) progress: Rc<Progress>,
    /// The IDs of the containers that this command has stopped, whose exit is expected.
    pub(super) stopped: Rc<RefCell<BTreeSet<String>>>,
    /// The deadline for waits, and the `--wait-timeout` in seconds.
    pub(super) deadline: Rc<Cell<Option<(Instant, u64)>>>,
    pub(super) colours: bool,
    is_named: bool,
    config: Option<PathBuf>,
    turns: Rc<Semaphore>,
}

impl ProjectContext {
    /// Loads the project for commands that need the Compose file. Enables the profiles of `services`.
    pub(super) async fn of_file(
        session: &Session,
        all: &ComposeArgs,
        services: &[String],
    ) -> Result<ProjectContext> {
        let mut ctx =
            ProjectContext::new(session, all, all.source.load(session, services)?).await?;
        ctx.add_proxies(session);
        Ok(ctx)
    }

    /// Loads the project for commands that only need its name, and returns all its containers.
    pub(super) async fn of_containers(
        session: &Session,
        all: &ComposeArgs,
        services: &[String],
    ) -> Result<(ProjectContext, Vec<Existing>)> {
        let source = &all.source;
        let load = || {
            let options = Options {
                existing_only: true,
                ..source.options(services)?
            };
            Ok::<_, Error>(project::load(session, &options))
        };
        let Some(name) = source.given_name().filter(|_| source.files.is_empty()) else {
            let ctx = ProjectContext::new(session, all, load()?.map_err(invalid)?).await?;
            let containers = ctx.containers().await?;
            return Ok((ctx, containers));
        };
        let mut ctx = ProjectContext::new(
            session,
            all,
            Project {
                name,
                ..Project::default()
            },
        )
        .await?;
        let containers = ctx.containers().await?;
        // An unrelated Compose file in this directory does not describe the named project.
        let here = std::env::current_dir().unwrap_or_default();
        let is_from_here = |it: &Existing| {
            let first = Path::new(
                it.label(labels::FILES)
                    .split(',')
                    .next()
                    .unwrap_or_default(),
            );
            first.parent() == Some(&here)
                && first
                    .file_stem()
                    .is_some_and(|it| it == "compose" || it == "docker-compose")
        };
        let loaded = match source.project_name.is_none() || containers.iter().any(is_from_here) {
            true => match load()? {
                Err(compose::Error::NoFile(_)) => None,
                loaded => Some(loaded.map_err(invalid)?),
            },
            false => None,
        };
        ctx.project = loaded.unwrap_or_else(|| {
            labels::project(
                &ctx.project.name,
                containers.iter().map(|it| &it.summary.labels),
            )
        });
        for service in services {
            ctx.project.service(service).map_err(invalid)?;
        }
        Ok((ctx, containers))
    }

    /// Like [`Self::of_containers`], for a command that changes only these services.
    pub(super) async fn to_change(
        session: &Session,
        all: &ComposeArgs,
        services: &[String],
    ) -> Result<(ProjectContext, Vec<Existing>)> {
        let (mut ctx, containers) = ProjectContext::of_containers(session, all, services).await?;
        ctx.check_directory(&containers)?;
        ctx.project.select(services, false).map_err(invalid)?;
        Ok((ctx, containers))
    }

    async fn new(session: &Session, all: &ComposeArgs, project: Project) -> Result<ProjectContext> {
        // Negotiate the version once, before the concurrent calls.
        session.client.version().await?;
        let turns = all
            .parallel
            .and_then(|it| usize::try_from(it).ok())
            .filter(|it| *it > 0);
        Ok(ProjectContext {
            project,
            client: Rc::new(session.client.under("")),
            progress: Rc::new(Progress::new(&session.console, all.progress, &all.ansi)),
            stopped: Rc::default(),
            deadline: Rc::default(),
            colours: all.ansi == "always"
                || all.ansi == "auto"
                    && session.console.redraws
                    && std::env::var_os("NO_COLOR").is_none(),
            is_named: all.source.given_name().is_some(),
            config: session.config.clone(),
            turns: Rc::new(Semaphore::new(turns.unwrap_or(CONCURRENCY))),
        })
    }

    /// The context in which `stack deploy` builds images.
    pub(super) fn of_stack(session: &Session, project: Project) -> ProjectContext {
        let style = super::progress::Style::Auto;
        ProjectContext {
            project,
            client: Rc::new(session.client.under("")),
            progress: Rc::new(Progress::new(&session.console, style, "auto")),
            stopped: Rc::default(),
            deadline: Rc::default(),
            colours: false,
            is_named: true,
            config: session.config.clone(),
            turns: Rc::new(Semaphore::new(CONCURRENCY)),
        }
    }

    /// Adds the proxies from the user's `config.json`. Variables in the Compose file take precedence.
    fn add_proxies(&mut self, session: &Session) {
        let proxies = session.proxies();
        for (service, it) in &mut self.project.services {
            let own = it.environment.clone();
            for (name, value) in proxies.iter().filter(|it| !own.contains_key(&it.0)) {
                let lower = name.to_ascii_lowercase();
                // A file can turn a proxy off or replace it with the lower-case name alone.
                if own.contains_key(&lower) {
                    self.progress.warn(format!(
                        "services.{service}.environment: {lower} is set, so {name} is not taken from config.json, unlike in Docker Compose: set both"
                    ));
                } else {
                    it.environment.insert(name.clone(), Some(value.clone()));
                }
            }
        }
    }

    /// Returns a session with separate credentials for a nested command.
    pub(super) fn session(&self, quiet: bool) -> Session {
        Session {
            client: self.client.under(""),
            console: self.progress.console(quiet),
            config: self.config.clone(),
        }
    }

    /// Whether a variable such as `COMPOSE_REMOVE_ORPHANS` is on.
    pub(super) fn is_set(&self, variable: &str) -> bool {
        self.project
            .environment
            .get(variable)
            .is_some_and(|it| commands::parse::flag(it) == Ok(true))
    }

    /// Returns the filters that match the project's label.
    pub(super) fn filters(&self) -> Filters {
        let mut filters = Filters::new();
        filters.add(
            "label",
            format!("{}={}", labels::PROJECT, self.project.name),
        );
        filters
    }

    /// Returns all containers of the project, sorted by service and number.
    pub(super) async fn containers(&self) -> Result<Vec<Existing>> {
        list(&self.client, &self.filters()).await
    }

    /// Returns whether the container is a replica of an enabled service.
    pub(super) fn has(&self, container: &Existing) -> bool {
        container.is_replica() && self.project.services.contains_key(container.service())
    }

    /// Fails if the containers belong to another directory that happens to have the same name.
    pub(super) fn check_directory(&self, containers: &[Existing]) -> Result<()> {
        let Project {
            name, directory, ..
        } = &self.project;
        let others: BTreeSet<&str> = containers
            .iter()
            .map(|it| it.label(labels::DIRECTORY))
            .collect();
        if others.contains(directory.as_str()) {
            return Ok(());
        }
        match others
            .into_iter()
            .find(|it| self.is_same_name_directory(it))
        {
            Some(other) => Err(Error::Failed(format!(
                "the containers of project {name} were created in {other}, not in {directory}. Give this project another name with -p, or take them over with 'up --adopt'; '-p {name}' reaches them from anywhere"
            ))),
            None => Ok(()),
        }
    }

    /// Returns whether `other` is a different directory that happens to have the same name.
    fn is_same_name_directory(&self, other: &str) -> bool {
        let (own, other) = (Path::new(&self.project.directory), Path::new(other));
        let last = |path: &Path| path.file_name().map(|it| it.to_ascii_lowercase());
        // If the other directory no longer exists, it was moved here.
        !self.is_named
            && last(other) == last(own)
            && other
                .canonicalize()
                .is_ok_and(|it| Some(it) != own.canonicalize().ok())
    }

    /// Returns the other directory with the same name that created a volume. After its `down`, no container records it.
    pub(super) fn other_owner<'a>(&self, volume: &'a Volume) -> Option<&'a str> {
        Some(labels::get(volume.labels.as_ref()?, labels::DIRECTORY))
            .filter(|it| self.is_same_name_directory(it))
    }

    /// Runs a call within the concurrency limit.
    pub(super) async fn limited<T>(&self, call: impl Future<Output = T>) -> T {
        let _turn = self.turns.acquire().await;
        call.await
    }

    /// Runs all futures concurrently and to completion, so that one failure leaves nothing else half done.
    pub(super) async fn all<T>(
        &self,
        work: impl IntoIterator<Item = impl Future<Output = Result<T>>>,
    ) -> Result<Vec<T>> {
        let (mut done, mut failures) = (Vec::new(), BTreeMap::new());
        for result in join_all(work).await {
            match result {
                Ok(value) => done.push(value),
                Err(err) => drop(failures.insert(err.to_string(), err)),
            }
        }
        let last = failures.pop_last();
        for text in failures.keys().filter(|text| !text.is_empty()) {
            self.progress.note(text);
        }
        last.map_or(Ok(done), |(_, err)| Err(err))
    }

    /// Runs `act` for each enabled service once it has completed for the service's dependencies. If it fails for a
    /// service, the services that require that one are skipped.
    pub(super) async fn upwards(&self, act: impl AsyncFn(&str) -> Result<()>) -> Result<()> {
        self.ordered(|one, other| self.requires(one, other), act)
            .await
    }

    /// Runs `act` in reverse dependency order, and skips no service.
    pub(super) async fn downwards(&self, act: impl AsyncFn(&str) -> Result<()>) -> Result<()> {
        self.ordered(|one, other| self.requires(other, one).map(|_| false), act)
            .await
    }

    /// Returns whether the dependency of `one` on `other` is required, or `None` without a dependency.
    fn requires(&self, one: &str, other: &str) -> Option<bool> {
        Some(
            self.project
                .services
                .get(one)?
                .depends_on
                .get(other)?
                .required,
        )
    }

    async fn ordered(
        &self,
        follows: impl Fn(&str, &str) -> Option<bool>,
        act: impl AsyncFn(&str) -> Result<()>,
    ) -> Result<()> {
        let went_well = watch::Sender::new(BTreeMap::<String, bool>::new());
        let one = async |name: &String| {
            let mut may = true;
            for other in self.project.services.keys() {
                if let Some(is_required) = follows(name, other) {
                    let _ = went_well
                        .subscribe()
                        .wait_for(|all| all.contains_key(other))
                        .await;
                    may &= !is_required || went_well.borrow().get(other) == Some(&true);
                }
            }
            let done = if may {
                act(name).await
            } else {
                Err(Error::Silent)
            };
            went_well.send_modify(|all| {
                all.insert(name.clone(), done.is_ok());
            });
            done
        };
        self.all(self.project.services.keys().map(&one))
            .await
            .map(drop)
    }
}

pub(super) async fn list(client: &Client, filters: &Filters) -> Result<Vec<Existing>> {
    let all: Vec<Summary> = client
        .get(
            "/containers/json",
            &[("all", "1"), ("filters", &filters.to_json())],
        )
        .await?;
    let mut all: Vec<Existing> = all
        .into_iter()
        .map(|summary| Existing {
            summary,
            ..Existing::default()
        })
        .collect();
    // Other containers only inherit the project's label from an image that Compose built.
    all.retain(|it| !it.label(labels::ONE_OFF).is_empty() || !it.label(labels::HOOK).is_empty());
    all.sort_by_cached_key(|it| {
        (
            it.service().to_owned(),
            !it.is_replica(),
            it.number(),
            it.summary.created,
        )
    });
    Ok(all)
}

pub(super) fn replicas<'a>(
    containers: &'a [Existing],
    service: &str,
) -> impl Iterator<Item = &'a Existing> {
    containers
        .iter()
        .filter(move |it| it.is_replica() && it.service() == service)
}

/// Returns one container per replica. If an update has left two, prefers the running one, then the one with the
/// replica's name.
pub(super) fn one_of_each<'a>(
    containers: &'a [Existing],
    service: &str,
) -> impl Iterator<Item = &'a Existing> {
    let mut all = Vec::from_iter(replicas(containers, service));
    all.sort_by_key(|it| (it.number(), !it.is_up(), own_name(it.name()) != it.name()));
    all.dedup_by_key(|it| it.number());
    all.into_iter()
}

/// Returns the temporary name of a container while the container with the ID `other` has the replica's `name`.
pub(super) fn temporary_name(other: &str, name: &str) -> String {
    format!("{other:.SHORT_ID$}_{name}")
}

/// Strips the prefix of a temporary name.
pub(super) fn own_name(name: &str) -> &str {
    let is_id =
        |text: &str| text.len() == SHORT_ID && text.bytes().all(|it| it.is_ascii_hexdigit());
    name.split_once('_')
        .filter(|it| is_id(it.0))
        .map_or(name, |it| it.1)
}

pub(super) fn peers(containers: &[Existing]) -> Peers {
    let mut peers = Peers::new();
    for service in containers
        .iter()
        .filter(|it| it.is_replica())
        .map(Existing::service)
    {
        peers.entry(service.to_owned()).or_insert_with(|| {
            one_of_each(containers, service)
                .map(Existing::peer)
                .collect()
        });
    }
    peers
}

/// Converts "not found" to `None`.
pub(super) fn ignore_not_found<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(err) if err.is_not_found() => Ok(None),
        answer => answer.map(Some),
    }
}
