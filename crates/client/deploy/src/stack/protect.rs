//! `stack deploy --protect`, `--https` and `--traefik-routes`: gathers the facts for `compose::stack::protect`, and prints its decisions.

use std::collections::{BTreeMap, BTreeSet};

use api_types::image::{Declared, DistributionInspect};
use api_types::service::{Service, ServiceSpec};
use api_types::stack::StackProtection;
use api_types::standby::STANDBY_LABEL;
use api_types::system::Info;
use clap::Args;
use client::{Error, Result};
use compose::stack::protect::{self, Facts, Https, Loss, Mode, Options, Report};
use compose::stack::{IMAGE, Stack};
use compose::{Project, Warning};
use console::session::{Session, object};
use futures_util::future::join_all;
use notation::stack_options::is_protected;
use notation::text::printable;

use super::advice::Advice;
use super::builds::{self, Builds};
use super::checkout::ProjectFiles;
use super::survey::Deployed;
use super::{history, warnings};
use crate::project::invalid;

/// The characters of the services that a row of the table names, so that it fits a terminal.
const MAX_NAMED_CHARS: usize = 30;

/// The name by which `--accept` lets a protected stack go without a record.
pub(super) const UNRECORDED: &str = "unrecorded";

// The flags that adapt a file for one host to a swarm.
#[derive(Debug, Clone, Args)]
pub(super) struct Flags {
    /// Upload the files that services bind, make their directories volumes, and give all volumes standbys and backups.
    /// The stack remembers it. MODE is 'true', 'sync' (lose no write), 'rounds' (copy each minute) or 'false'
    #[arg(long, value_name = "MODE", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = Mode::parse)]
    pub(super) protect: Option<Mode>,
    /// With --protect: let the services run on several hosts, for a stack that is too large for one. The stack remembers
    /// it; '--spread=false' gathers them
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    spread: Option<bool>,
    /// With --protect: the time between backups, such as 15m. The stack remembers it; 'auto' is each minute unless that
    /// costs too much
    #[arg(long, value_name = "INTERVAL", value_parser = protect::backup_interval)]
    backup_every: Option<String>,
    /// Serve a service with HTTPS under this name, or one path of it, in place of its port 80 or that on 127.0.0.1. The
    /// stack remembers it; 'SERVICE=' removes its names
    #[arg(long, value_name = "SERVICE=NAME[:PORT][/PATH]", value_parser = Https::parse)]
    https: Vec<Https>,
    /// Turn the labels for Traefik into routes, which need no Traefik. The stack remembers it
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(super) traefik_routes: Option<bool>,
    /// With --protect: give each absolute directory that a service writes to a new, empty volume. The stack remembers it
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    absolute_volumes: Option<bool>,
    /// With --protect: upload this path as read-only settings, although it is mounted writable, ignored by Git, or outside
    /// of the project. The stack remembers it
    #[arg(long, value_name = "PATH")]
    upload: Vec<String>,
    /// With --protect: let the volume of this path start without its present data
    #[arg(long, value_name = "PATH")]
    empty: Vec<String>,
    /// With --protect: do not upload this path. The stack remembers it
    #[arg(long, value_name = "PATH")]
    omit: Vec<String>,
    /// With --protect: if this checkout lacks that variable, file of variables or upload, keep what the swarm has
    #[arg(long, value_name = "NAME")]
    pub(super) keep: Vec<String>,
    /// Accept the loss or the risk of this name, for which a deploy was refused. The stack
    /// remembers a risk, but not a loss
    #[arg(long, value_name = "NAME")]
    pub(super) accept: Vec<String>,
}

impl Flags {
    pub(super) fn accepts(&self, name: &str) -> bool {
        self.accept.iter().any(|it| it == name)
    }

    /// Whether the stack is protected, before its files are read.
    pub(super) fn is_on(&self, deployed: &Deployed) -> bool {
        let was_on = match deployed.options() {
            Some(stored) => stored.protect.is_some(),
            None => is_any_protected(&deployed.services),
        };
        (self.protect).map_or(was_on, |it| it != Mode::Off)
    }

    /// The flags, with those that the stack remembers.
    pub(super) fn options(
        &self,
        project: &Project,
        stack: &Stack,
        deployed: &Deployed,
    ) -> Result<Options> {
        let given = Options {
            mode: self.protect,
            spread: self.spread,
            backup_every: self.backup_every.clone(),
            https: self.https.clone(),
            traefik_routes: self.traefik_routes,
            absolute_volumes: self.absolute_volumes,
            upload: self.upload.iter().cloned().collect(),
            empty: self.empty.iter().cloned().collect(),
            omit: self.omit.iter().cloned().collect(),
            keep: self.keep.iter().cloned().collect(),
            accept: self.accept.iter().cloned().collect(),
            stored: deployed.options(),
            ..Options::default()
        };
        given
            .complete(project, stack, &deployed.services)
            .map_err(invalid)
    }
}

/// The keys among `built` whose image Compose would build: no service runs it, and neither the manager nor a registry has it.
pub(super) async fn unbuilt(
    session: &Session,
    project: &Project,
    built: &[String],
    deployed: &[Service],
) -> Vec<String> {
    let mut missing = Vec::new();
    for key in built {
        let (name, image) = (
            compose::stack::full_name(project, key),
            project.image_of(key),
        );
        let runs = |it: &Service| it.spec.name == name && it.spec.labels.get(IMAGE) == Some(&image);
        let is_there = deployed.iter().any(runs)
            || builds::inspect(session, &image).await.is_ok()
            || (!project.services[key].image.is_empty()
                && in_registry(session, &image).await.is_some());
        missing.extend((!is_there).then(|| key.clone()));
    }
    missing
}

async fn ask_registry(session: &Session, image: &str) -> Result<DistributionInspect> {
    let path = object("/distribution", image, "/json")?;
    session.client.get(&path, &[("declared", "1")]).await
}

/// Asks with the user's credentials, if there are any.
async fn in_registry(session: &Session, image: &str) -> Option<Declared> {
    let header = session.registry_auth(image).ok();
    if let Some(header) = header.filter(|it| it != console::registry::NONE) {
        session.client.use_registry_auth_for_lookup(&header).ok()?;
    }
    let found = ask_registry(session, image).await;
    session.client.forget_registry_auth();
    found.ok()?.declared
}

async fn on_manager(session: &Session, image: &str) -> Option<Declared> {
    let config = builds::inspect(session, image).await.ok()?.config;
    let config = config.unwrap_or_default();
    Some(Declared {
        volumes: config.volumes.into_keys().collect(),
        ports: config.exposed_ports.into_keys().collect(),
    })
}

/// What the image of each service declares.
async fn images(session: &Session, stack: &Stack, builds: &Builds) -> BTreeMap<String, Declared> {
    let name = |spec: &ServiceSpec| match builds.taken.get(&spec.name) {
        Some(taken) => taken.image.name.clone(),
        None => spec.labels.get(IMAGE).cloned().unwrap_or_default(),
    };
    let asked = stack.services.iter().filter(|it| !builds.is_own(it));
    let names = BTreeSet::from_iter(asked.map(name));
    let answers = join_all(names.iter().map(|it| ask_registry(session, it))).await;
    let mut remote = BTreeMap::new();
    for (name, answer) in names.into_iter().zip(answers) {
        let declared = match answer {
            Err(Error::Api {
                status: 401 | 403 | 404,
                ..
            }) => in_registry(session, &name).await,
            answer => answer.ok().and_then(|it| it.declared),
        };
        remote.insert(name, declared);
    }
    let mut all = BTreeMap::new();
    for spec in &stack.services {
        let mut declared = remote.get(&name(spec)).cloned().flatten();
        if declared.is_none() {
            declared = on_manager(session, builds.id_for(spec).unwrap_or(&name(spec))).await;
        }
        all.extend(declared.map(|it| (spec.name.clone(), it)));
    }
    all
}

fn is_any_protected(services: &[Service]) -> bool {
    services.iter().any(|it| is_protected(&it.spec.labels))
}

/// What the swarm knows of a protected stack, and of `volumes`.
pub(super) async fn swarm(
    session: &Session,
    stack: &str,
    deployed: &[Service],
    volumes: &str,
) -> Result<StackProtection> {
    let path = history::path(stack, "/protection")?;
    let mut swarm: StackProtection = session.client.get(&path, &[("volumes", volumes)]).await?;
    // The record has ended with the protection.
    swarm.record.take_if(|_| !is_any_protected(deployed));
    Ok(swarm)
}

/// A manager of 0.7.0 may still have older nodes, which would ignore the protection, or mount files over data.
fn ensure_upgraded(swarm: &StackProtection) -> Result<()> {
    match swarm.keeps_records {
        true => Ok(()),
        false => Err(Error::Failed(
            "a protected stack needs Starling 0.7.0 or later on all nodes: upgrade them, and run 'starling swarm end-hold'".into(),
        )),
    }
}

/// Applies the options to the stack. Without `--protect`, it warns where that would help.
pub(super) async fn apply(
    session: &Session,
    project: &Project,
    stack: &mut Stack,
    (args, options): (&super::DeployArgs, &Options),
    stored: &Deployed,
    builds: &Builds,
) -> Result<Report> {
    let deployed = &stored.services[..];
    let is_declined = args.protect.protect == Some(Mode::Off);
    let mut facts = Facts {
        deployed: deployed.to_vec(),
        origins: stored.origins(),
        ..Facts::default()
    };
    if options.mode.is_some() {
        let volumes = project.volumes.values().map(|it| it.name.as_str());
        let volumes = Vec::from_iter(volumes).join(",");
        facts.swarm = swarm(session, &stack.name, deployed, &volumes).await?;
        ensure_upgraded(&facts.swarm)?;
        let name = std::slice::from_ref(&stack.name);
        facts.is_disposable = !super::disposable::among(session, name).await?.is_empty();
        let info: Info = session.client.get("/info", &[]).await?;
        facts.remaps_users = info.security_options.iter().any(|it| it == "name=userns");
    }
    let mut networks = stack.networks.iter().map(|it| &it.request);
    if networks.any(|it| it.internal || !it.options.is_empty()) {
        facts.networks = session.client.get("/networks", &[]).await?;
    }
    let needs_ports =
        options.traefik_routes == Some(true) || options.https.iter().any(Https::lacks_port);
    if options.mode.is_some() || needs_ports {
        facts.images = images(session, stack, builds).await;
        // What is yet to be built has nothing to read.
        let unbuilt = stack.services.iter().filter(|it| builds.is_own(it));
        for spec in unbuilt {
            facts.images.entry(spec.name.clone()).or_default();
        }
        args.rehearsal.assume(&mut facts, stack);
    }
    let (mut report, mut found) = (Report::default(), Vec::new());
    let routes = protect::route(stack, project, options, &facts, &mut found).map_err(invalid)?;
    // They explain a refusal for a route that would be lost.
    args.advice.warn(session, &std::mem::take(&mut found));
    if options.mode.is_some() {
        let files = ProjectFiles::of(&project.directory);
        report = protect::apply(stack, project, options, &facts, &files, &mut found)
            .map_err(|(refusals, losses)| refused(&refusals, &losses))?;
        let (mut losses, mut harmless) = (Vec::new(), Vec::new());
        for loss in std::mem::take(&mut report.losses) {
            match &loss.unless_empty {
                Some((service, path))
                    if commands::service::has_no_file(session, service, path).await =>
                {
                    match loss.otherwise {
                        Some(other) => losses.push(*other),
                        None => harmless.push(loss),
                    }
                }
                _ => losses.push(loss),
            }
        }
        for loss in &mut losses {
            harmless.iter().for_each(|it| loss.also_accept(it));
        }
        if !losses.is_empty() {
            return Err(refused(&[], &losses));
        }
    } else {
        let risks = protect::ask(stack, project, options, &facts);
        if !risks.is_empty() {
            return Err(refused(&[], &risks));
        }
        protect::ensure_none_is_dropped(project, stack, deployed).map_err(invalid)?;
        if deployed.is_empty() && !is_declined {
            let path = history::path(&stack.name, "/protection")?;
            facts.swarm = match session.client.get(&path, &[]).await {
                // The deploy itself is then refused, with a better message.
                Err(Error::Api { status: 403, .. }) => StackProtection::default(),
                answer => answer?,
            };
            protect::ensure_none_is_left(project, stack, &facts).map_err(invalid)?;
        }
        compose::stack::unprotected(project, &mut found);
        if !is_declined {
            found.extend(hint(stack, deployed));
        }
    }
    args.advice.warn(session, &found);
    report.decisions.extend(routes);
    Ok(report)
}

/// The refusal of a deploy whose record cannot be stored.
pub(super) fn unrecorded(why: &str) -> Error {
    Error::Failed(format!(
        "{why}, so a later deploy that loses a variable or a mount would not be refused. No service was changed: split the stack, or accept that with `--accept {UNRECORDED}`"
    ))
}

pub(super) fn refused(refusals: &[Warning], losses: &[Loss]) -> Error {
    let what = match refusals {
        [] => "this deploy would lose something",
        _ => "the stack cannot be protected",
    };
    let mut lines = Vec::new();
    for (at, line) in losses
        .iter()
        .flat_map(|it| it.lines().into_iter().enumerate())
    {
        lines.push(if at == 0 { line } else { format!("  {line}") });
    }
    // Each refusal has its own remedy, so only equal ones are merged.
    let mut messages = Vec::from_iter(refusals.iter().map(|it| &it.message));
    let mut seen = BTreeSet::new();
    messages.retain(|it| seen.insert(*it));
    for message in messages {
        let same = refusals.iter().filter(|it| it.message == *message);
        lines.extend(warnings::merged(same.map(Warning::to_string)));
    }
    let lines = String::from_iter(lines.iter().map(|it| format!("\n  {}", printable(it))));
    Error::Failed(format!("{what}, and nothing was changed:{lines}"))
}

/// Names the option at the first deploy of a stack whose file protects none of its volumes.
fn hint(stack: &Stack, deployed: &[Service]) -> Option<Warning> {
    let has_label = |spec: &ServiceSpec| {
        let mut keys = [STANDBY_LABEL, "starling.backup"].into_iter();
        keys.any(|key| spec.labels.contains_key(key))
    };
    let containers = stack
        .services
        .iter()
        .flat_map(|it| &it.task_template.container_spec);
    let mut mounts = containers.flat_map(|it| &it.mounts);
    let has_data = mounts.any(|it| it.kind == "volume" && !it.source.is_empty() && !it.read_only);
    (has_data && deployed.is_empty() && !stack.services.iter().any(has_label)).then(|| Warning {
        about: format!("stack {}", stack.name),
        message: "its volumes get no standbys or backups: --protect adds both".into(),
    })
}

/// The new decisions as a table, what protects the volumes if that is new, and what changes.
pub(super) fn table(report: &Report, advice: &Advice) -> String {
    let mut rows = String::new();
    for row in &report.decisions {
        let mut named = Vec::from_iter(row.services.iter().map(String::as_str));
        while named.len() > 1 && named.join(", ").len() > MAX_NAMED_CHARS {
            named.pop();
        }
        let services = notation::text::listed(&row.services, named.len());
        let (source, detail) = (printable(&row.source), printable(&row.detail));
        let row = format!("{source}\t{services}\t{detail}\n");
        rows.extend(advice.is_new(&row).then_some(row));
    }
    let mut text = match rows.is_empty() {
        true => String::new(),
        false => console::table::align(&format!("SOURCE\tSERVICES\tBECOMES\n{rows}")),
    };
    let summary = report
        .summary
        .iter()
        .filter(|_| !report.decisions.is_empty());
    text.extend(
        summary
            .filter(|it| advice.is_new(it))
            .map(|it| format!("{it}\n")),
    );
    text.extend(
        report
            .changes
            .iter()
            .map(|it| format!("{}\n", printable(it))),
    );
    text + if rows.is_empty() { "" } else { "\n" }
}
