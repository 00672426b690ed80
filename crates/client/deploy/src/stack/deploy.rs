//! `stack deploy`. Everything is read and dry-run before the first write, and only differences are written.

use api_types::network::CreateResponse;
use api_types::service::Service;
use compose::stack::protect::{Options, Report};
use compose::stack::{self, DeployPlan, Stack};
use compose::{Project, Warning};

use super::advice::BUILDS;
use super::builds::Builds;
use super::sources::{Choice, Sources};
use super::survey::{self, Deployed, Survey};
use super::taken::{self, Taken};
use super::{DeployArgs, about, label, outcome, protect, trial, warnings, write};
use crate::compose::Images;
use crate::project::{self, Disk, invalid};
use api_types::stack_record::StackRecord;
use client::{Error, Result};
use console::session::{Session, object};

/// How many managers build in turn. A build that ends its host must not reach all of them.
const MAX_BUILDS: usize = 2;

/// All that precedes the write of the services.
struct Prepared {
    /// With the changes of `--protect` and `--https`.
    stack: Stack,
    survey: Survey,
    outcomes: trial::Outcomes,
    /// The last revision.
    after: Option<u64>,
    record: Option<StackRecord>,
    is_protected: bool,
}

pub(super) async fn deploy(session: &mut Session, args: &DeployArgs) -> Result<()> {
    session.console.hold_warnings();
    let outcome = run(session, args).await;
    warnings::flush(session);
    session.console.take_warnings();
    outcome
}

async fn run(session: &mut Session, args: &DeployArgs) -> Result<()> {
    label(&args.stack)?;
    let (project, deployed) = super::load::project(session, args).await?;
    // The file may have been found in a parent directory.
    let is_here = std::env::current_dir().is_ok_and(|it| it.as_os_str() == &*project.directory);
    if args.files.compose_file.is_empty() && !(is_here && args.advice.is_brief()) {
        session
            .console
            .line_err(format!("Using {}", project.files.join(", ")));
    }
    let mut remarks = Vec::new();
    let mut stack = stack::convert(&project, &Disk, &mut remarks).map_err(invalid)?;
    let built = project.services.iter().filter(|it| it.1.build.is_some());
    let built: Vec<String> = built.map(|it| it.0.clone()).collect();
    let keys = Vec::from_iter(built.iter().map(|name| format!("services.{name}.build")));
    let unbuilt = Vec::from_iter(remarks.extract_if(.., |it| keys.contains(&it.about)));
    args.advice.warn(session, &remarks);
    // A mistake in the files is reported even without a daemon.
    let mut deployed = deployed?;
    let (taken, mut source) = match &args.images_from {
        Some(from) => taken::find(session, from, &mut stack, &built).await?,
        None => (
            Taken::new(),
            super::source::of_directory(&project.directory).await,
        ),
    };
    if let Some(message) = &args.message {
        source.get_or_insert_default().message.clone_from(message);
    }
    let (mut builds, before) = (1, deployed.record.clone());
    let last_outcome = deployed.outcome.clone();
    let mut prepared = loop {
        match prepare(
            session,
            args,
            &project,
            (stack.clone(), deployed),
            (&built, &unbuilt),
            &taken,
        )
        .await
        {
            Ok(Some(prepared)) => break prepared,
            Ok(None) => return Ok(()),
            Err(err) => {
                let is_interrupted = matches!(err, Error::Exit(_));
                if is_interrupted
                    || builds == MAX_BUILDS
                    || !session.client.leave_lost_builder().await
                {
                    return Err(err);
                }
            }
        }
        builds += 1;
        session
            .console
            .line_err("The manager of the build is lost: building again.");
        deployed = Deployed::read(session, args).await?;
        deployed.record.clone_from(&before);
    };
    let waits = !args
        .detach
        .unwrap_or(!args.atomic && !prepared.is_protected);
    let extras = write::Extras {
        source,
        record: prepared.record.take(),
        may_return: waits && prepared.is_protected && !args.atomic,
    };
    let Prepared {
        stack,
        survey,
        outcomes,
        after,
        ..
    } = &prepared;
    let revision = write::services(session, args, stack, survey, outcomes, *after, extras).await?;
    ensure_none_is_held_back(session, stack, survey).await?;
    match (waits, revision.filter(|_| revision != *after)) {
        (true, _) => wait(session, args, &prepared, revision, &last_outcome).await?,
        (false, Some(number)) if args.atomic => {
            outcome::detach(session, &stack.name, number).await?
        }
        (false, _) => {}
    }
    survey.secrets_and_configs.sweep(session, &stack.name).await
}

/// Waits for the outcome of the deploy, after which the stack is at `revision`.
async fn wait(
    session: &mut Session,
    args: &DeployArgs,
    prepared: &Prepared,
    revision: Option<u64>,
    last_outcome: &str,
) -> Result<()> {
    let (stack, survey, outcomes) = (&prepared.stack, &prepared.survey, &prepared.outcomes);
    let (is_new, is_brief) = (revision != prepared.after, args.advice.is_brief());
    let services = stack.services.iter().map(|it| it.name.as_str());
    let mut services = Vec::from_iter(services.map(|it| (it, outcomes.contains_key(it))));
    // After a failure, a service that this deploy leaves alone may be the one that does not run.
    let covers_all = args.detach.is_some() || (!args.atomic && last_outcome != outcome::SUCCEEDED);
    match revision {
        Some(number) if is_new && args.atomic => {
            outcome::wait(session, &stack.name, number, args.quiet).await
        }
        Some(number) if is_brief => {
            if is_new || last_outcome == outcome::RUNNING {
                outcome::wait(session, &stack.name, number, args.quiet).await?;
            }
            services.retain(|(_, is_written)| covers_all && !is_written);
            outcome::wait_for_services(session, &stack.name, services, None, false, true).await
        }
        _ => {
            let plan = stack::plan(stack, &survey.found, args.prune).map_err(invalid)?;
            let prunes = args.prune && !plan.orphans.is_empty();
            let waited = outcome::wait_for_services(
                session,
                &stack.name,
                services,
                revision,
                prunes,
                args.quiet,
            );
            match waited.await {
                Err(Error::Detached) if prepared.is_protected => {
                    Err(Error::Exit(outcome::INTERRUPTED))
                }
                other => other,
            }?;
            match revision.filter(|_| is_new && prepared.is_protected) {
                Some(number) => outcome::wait(session, &stack.name, number, true).await,
                None => Ok(()),
            }
        }
    }
}

/// The swarm as a deploy finds it, once its images are built.
struct Built {
    deployed: Deployed,
    options: Options,
    /// The keys of the services that were built, or would be in a dry run.
    keys: Vec<String>,
    builds: Builds,
    sources: Sources,
}

/// Builds the images that the deploy needs. `buildable` has the keys of the services with `build`, and `unbuilt` the
/// warnings for those that are not built.
async fn build(
    session: &mut Session,
    args: &DeployArgs,
    (project, stack): (&Project, &Stack),
    (buildable, unbuilt): (&[String], &[Warning]),
    (mut deployed, taken): (Deployed, &Taken),
) -> Result<Built> {
    super::backup::ensure_restored_are_used(session, project, stack, &deployed.services).await?;
    let options = args.protect.options(project, stack, &deployed)?;
    let is_recorded = options.mode.is_some() && args.images_from.is_none();
    let sources = Sources::of(
        project,
        if is_recorded { buildable } else { &[] },
        &deployed,
    );
    let mut choice = Choice::default();
    match (args.build, &args.images_from, options.mode) {
        (true, ..) => choice.keys = buildable.to_vec(),
        (_, Some(_), _) => {}
        (_, None, None) => choice.kept = unbuilt.to_vec(),
        (_, None, Some(_)) => {
            choice = sources.choose(session, (project, args), unbuilt).await;
            let Choice { keys, kept, .. } = &mut choice;
            let others = Vec::from_iter(buildable.iter().filter(|it| !keys.contains(it)).cloned());
            keys.extend(protect::unbuilt(session, project, &others, &deployed.services).await);
            kept.retain(|it| {
                keys.iter()
                    .all(|key| it.about != format!("services.{key}.build"))
            });
        }
    }
    project::warn(session, &choice.kept);
    let (keys, mut built) = (choice.keys, Images::default());
    if !keys.is_empty() && !args.dry_run {
        warnings::flush(session);
        let wanted = (keys.clone(), choice.withheld);
        built = crate::compose::build_for_stack(session, project, wanted, args.quiet).await?;
        let new = built
            .warnings
            .iter()
            .filter(|it| args.advice.is_new_about(BUILDS, it));
        new.for_each(|it| session.console.warn(it));
        // Somebody may have changed the stack during the build.
        deployed = Deployed::read(session, args).await?;
    }
    let images = buildable.iter().map(|it| project.image_of(it));
    let mut builds = Builds::new(images, built, taken.clone());
    let planned = keys.iter().filter(|_| args.dry_run);
    builds.plan(
        planned
            .map(|it| project.image_of(it))
            .chain(args.rehearsal.images()),
    );
    Ok(Built {
        deployed,
        options,
        keys,
        builds,
        sources,
    })
}

/// A deploy that the daemon has tried, and of which nothing is written yet.
pub(super) struct Tried {
    /// With the changes of `--protect` and `--https`.
    pub(super) stack: Stack,
    pub(super) options: Options,
    pub(super) report: Report,
    pub(super) survey: Survey,
    pub(super) plan: DeployPlan,
    pub(super) outcomes: trial::Outcomes,
    pub(super) whole: trial::Whole,
    /// The last revision.
    pub(super) after: Option<u64>,
    /// The keys of the services that were built, or would be in a dry run.
    pub(super) built: Vec<String>,
}

async fn try_out(
    session: &mut Session,
    args: &DeployArgs,
    project: &Project,
    mut stack: Stack,
    built: Built,
) -> Result<Tried> {
    let Built {
        deployed,
        options,
        keys,
        builds,
        sources,
    } = built;
    let mut report = protect::apply(
        session,
        project,
        &mut stack,
        (args, &options),
        &deployed,
        &builds,
    )
    .await?;
    if let Some(record) = &mut report.record {
        sources.record(project, (&keys, &builds), record);
    }
    let Deployed {
        services, after, ..
    } = deployed;
    let survey = survey::survey(session, args, &stack, services, builds).await?;
    let plan = stack::plan(&stack, &survey.found, args.prune).map_err(invalid)?;
    let (outcomes, whole) = trial::try_all(session, args, &survey, &plan, after).await?;
    taken::ensure_pinned(&survey, &outcomes)?;
    // Without a change, the leader was not asked.
    if args.dry_run || !outcomes.is_empty() {
        let about = format!("stack {}", stack.name);
        let message = stack::protect::judge_waits(&mut report, whole.open_exit.as_deref());
        let message = message
            .map_err(|question| invalid(compose::Error::new(format!("{about}: {question}"))))?;
        let warning = message.map(|message| Warning { about, message });
        args.advice.warn(session, warning.as_slice());
    }
    project::warn(session, &plan.warnings);
    if !args.prune && !plan.orphans.is_empty() {
        session.console.warn(format!(
            "WARNING: not in the files, and left running without --prune: {}",
            plan.orphans.join(", ")
        ));
    }
    project::warn(session, &trial::waits(&plan, &outcomes));
    Ok(Tried {
        stack,
        options,
        report,
        survey,
        plan,
        outcomes,
        whole,
        after,
        built: keys,
    })
}

/// It is safe to repeat. A dry run ends here, with `None`.
async fn prepare(
    session: &mut Session,
    args: &DeployArgs,
    project: &Project,
    (stack, deployed): (Stack, Deployed),
    buildable: (&[String], &[Warning]),
    taken: &Taken,
) -> Result<Option<Prepared>> {
    let built = build(
        session,
        args,
        (project, &stack),
        buildable,
        (deployed, taken),
    )
    .await?;
    let tried = try_out(session, args, project, stack, built).await?;
    match args.dry_run {
        true => super::dry_run::show(session, args, project, &tried)
            .await
            .map(|()| None),
        false => write_prerequisites(session, args, tried).await.map(Some),
    }
}

/// Shows the plan, and makes the backups, networks, secrets and configs that the services need.
async fn write_prerequisites(
    session: &mut Session,
    args: &DeployArgs,
    tried: Tried,
) -> Result<Prepared> {
    let Tried {
        stack,
        options,
        whole,
        mut report,
        mut survey,
        plan,
        outcomes,
        after,
        built,
    } = tried;
    for task in outcomes.values().filter_map(|it| it.unplaced.first()) {
        session.console.warn(format!(
            "WARNING: service {}: {}",
            task.service_name, task.reason
        ));
    }
    // A brief deploy says nothing about the services that it leaves alone, except for what concerns the whole stack.
    let of_stack = whole.warnings.iter().filter(|it| args.advice.is_new(it));
    for warning in of_stack.filter(|_| args.advice.is_brief()) {
        session.console.warn(warning);
    }
    warnings::flush(session);
    if options.mode.is_some() {
        trial::ensure_all_can_start(&plan, &outcomes)?;
    }
    if !args.quiet {
        session
            .console
            .text(&protect::table(&report, &args.advice))?;
    }
    // The answer to the write repeats them, but comes too late for the record.
    for (name, outcome) in &outcomes {
        for note in &outcome.notes {
            args.advice.is_new_about(name, note);
        }
    }
    if let Some(record) = &mut report.record {
        record.advice = args.advice.digests(&|subject| match subject {
            BUILDS => built.is_empty(),
            name => survey.found.service(name).is_some() && !outcomes.contains_key(name),
        });
    }
    if args.backup && !outcomes.is_empty() {
        let before = Vec::from_iter(survey.found.services.iter().map(|it| &it.spec));
        let name = std::slice::from_ref(&stack.name);
        match super::disposable::among(session, name).await?.first() {
            Some(name) => (session.console).line_err(format!(
                "WARNING: --backup is ignored, because stack {name} is disposable"
            )),
            None => super::backup::volumes_of(session, args, &before, &stack.services).await?,
        }
    }
    create_shared(session, &mut survey).await?;
    let has_record = report.record.is_some();
    let record =
        (report.record).and_then(|it| stack::protect::completed(it, &stack.name, &survey.found));
    if has_record && record.is_none() && !args.protect.accepts(protect::UNRECORDED) {
        return Err(protect::unrecorded(
            "the stack has too many variables and mounts for a record",
        ));
    }
    Ok(Prepared {
        stack,
        survey,
        outcomes,
        after,
        record,
        is_protected: options.mode.is_some(),
    })
}

/// Fails if the file has not corrected a service that starts no task.
async fn ensure_none_is_held_back(session: &Session, stack: &Stack, survey: &Survey) -> Result<()> {
    let reason = |service: &Service| service.starling.as_ref()?.held_back.clone();
    let before = stack
        .services
        .iter()
        .filter_map(|it| survey.found.service(&it.name));
    for service in before.filter(|it| reason(it).is_some()) {
        let path = object("/services", &service.id, "")?;
        if let Some(why) = reason(&session.client.get(&path, &[]).await?) {
            return Err(Error::Failed(format!(
                "service {} is held back and starts no new task, because it has {} {}: reduce them to at most {}",
                service.spec.name, why.count, why.what, why.limit
            )));
        }
    }
    Ok(())
}

/// Creates networks, secrets and configs, and records their IDs.
async fn create_shared(session: &mut Session, survey: &mut Survey) -> Result<()> {
    for network in &survey.networks {
        session
            .console
            .line(format!("Creating network {}", network.name))?;
        let made = session
            .client
            .post_json("/networks/create", &[], Some(network))
            .await;
        let made: CreateResponse = made.map_err(about("network", &network.name))?;
        survey.found.networks.insert(network.name.clone(), made.id);
    }
    for write in &survey.secrets_and_configs.writes {
        let verb = if write.current.is_some() {
            "Updating"
        } else {
            "Creating"
        };
        session
            .console
            .line(format!("{verb} {} {}", write.kind.name(), write.spec.name))?;
        let version = (write.spec.name.clone(), write.send(session, &[]).await?);
        survey
            .found
            .secrets_and_configs
            .insert((write.kind, write.first.clone()), version);
    }
    Ok(())
}
