//! The first deploy of a project that `migrate` takes over, and its rehearsal while the data is still on the old host.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use api_types::image::Declared;
use api_types::service::ServiceSpec;
use api_types::stack_record::RecordedFile;
use clap::{Args, Command, FromArgMatches};
use client::{BoxedFuture, Error, Result};
use compose::Project;
use compose::stack::protect::{Facts, Mode, Report};
use compose::stack::{DeployPlan, IMAGE, Stack};
use console::session::Session;

use super::builds::with_tag;
use super::trial::Outcomes;
use super::{DeployArgs, FileFlags, deploy, protect};

/// The flags of `stack deploy --protect` that `migrate` takes too.
#[derive(Debug, Clone, Args)]
pub struct MigrationFlags {
    #[command(flatten)]
    files: FileFlags,
    #[command(flatten)]
    protect: protect::Flags,
}

/// What selects the files of a project. Paths are relative to the working directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileChoice {
    /// The Compose files; empty for the default.
    pub files: Vec<String>,
    /// The files of variables; empty for the default.
    pub env_files: Vec<String>,
    /// The profiles.
    pub profiles: Vec<String>,
}

/// What the swarm will have by the time of the deploy.
#[derive(Debug, Clone, Default)]
pub struct Copies {
    /// The host name of each volume.
    pub volumes: BTreeMap<String, String>,
    /// The images, by their names with tags.
    pub images: BTreeMap<String, Declared>,
    /// The variables of the stack, unless it has them already.
    pub variables: compose::Texts,
}

/// What a deploy would create.
#[derive(Debug, Clone, Default)]
pub struct Rehearsed {
    /// The files, as they were loaded.
    pub project: Project,
    /// Their images are pinned, and they name secrets without versions.
    pub services: Vec<ServiceSpec>,
    /// The files of each upload, by the name of its secret.
    pub uploads: BTreeMap<String, Vec<RecordedFile>>,
    /// The keys of the services whose images would be built.
    pub builds: Vec<String>,
    /// Why services would not run, by their names.
    pub failures: BTreeMap<String, String>,
    /// The table of decisions.
    pub table: String,
}

/// The part of a dry run's arguments that makes it a rehearsal. It is empty in all other deploys.
#[derive(Debug, Clone, Default)]
pub(super) struct Rehearsal {
    copies: Copies,
    result: Option<Rc<RefCell<Rehearsed>>>,
}

impl Rehearsal {
    pub(super) fn is_on(&self) -> bool {
        self.result.is_some()
    }

    pub(super) fn images(&self) -> impl Iterator<Item = String> {
        self.copies.images.keys().cloned()
    }

    pub(super) fn variables(&self) -> &compose::Texts {
        &self.copies.variables
    }

    fn declared(&self, image: &str) -> Option<&Declared> {
        self.copies.images.get(&with_tag(image)?)
    }

    /// Adds the copies to what the swarm has said.
    pub(super) fn assume(&self, facts: &mut Facts, stack: &Stack) {
        let prefix = format!("{}_", stack.name);
        for (volume, host) in &self.copies.volumes {
            let is_own = volume.starts_with(&prefix);
            if is_own && !facts.swarm.volumes.contains(volume) {
                facts.swarm.volumes.push(volume.clone());
            }
            if let Some(data) = &mut facts.swarm.data {
                data.missing.retain(|it| it != volume);
                let is_new = data.hosts.insert(volume.clone(), host.clone()).is_none();
                data.own.extend((is_own && is_new).then(|| volume.clone()));
            }
        }
        for spec in &stack.services {
            let declared = spec.labels.get(IMAGE).and_then(|it| self.declared(it));
            (facts.images).extend(declared.map(|it| (spec.name.clone(), it.clone())));
        }
    }

    /// Keeps the result of a dry run.
    pub(super) fn keep(
        &self,
        (project, stack): (&Project, &Stack),
        (plan, outcomes): (&DeployPlan, &Outcomes),
        report: &Report,
        builds: &[String],
    ) {
        let Some(result) = &self.result else {
            return;
        };
        let mut services = stack.services.clone();
        for spec in &mut services {
            let step = plan.steps.iter().find(|it| it.spec.name == spec.name);
            let pinned = step.and_then(|it| it.spec.task_template.container_spec.as_ref());
            if let (Some(own), Some(pinned)) = (&mut spec.task_template.container_spec, pinned) {
                own.image.clone_from(&pinned.image);
            }
        }
        let uploads = report.record.iter().flat_map(|it| &it.uploads);
        let uploads = uploads.filter_map(|upload| {
            let mut rows = report.decisions.iter();
            let row = rows.find(|it| it.kind == "files" && it.source == upload.source)?;
            Some((row.name.clone(), upload.files.clone()))
        });
        let failures = outcomes.iter().filter(|it| it.1.fails).map(|(name, it)| {
            let why = it.unplaced.first().map(|task| task.reason.clone());
            (name.clone(), why.unwrap_or_else(|| it.notes.join("; ")))
        });
        let is_copied = |key: &String| self.declared(&project.image_of(key)).is_some();
        result.replace(Rehearsed {
            project: project.clone(),
            services,
            uploads: uploads.collect(),
            builds: builds.iter().filter(|it| !is_copied(it)).cloned().collect(),
            failures: failures.collect(),
            table: protect::table(report, &Default::default()),
        });
    }
}

impl MigrationFlags {
    /// The flags that select files. Each one that is absent comes from `started`.
    pub fn files_or(&self, started: FileChoice) -> FileChoice {
        let or = |given: &[String], other| match given {
            [] => other,
            given => given.to_vec(),
        };
        FileChoice {
            files: or(&self.files.compose_file, started.files),
            env_files: or(&self.files.env_file, started.env_files),
            profiles: or(&self.files.profile, started.profiles),
        }
    }

    /// The values of `--accept`.
    pub fn accepted(&self) -> &[String] {
        &self.protect.accept
    }
}

/// A protected deploy of the checkout in the working directory.
pub struct FirstDeploy(DeployArgs);

impl FirstDeploy {
    /// Fails if the flags decline the protection.
    pub fn new(
        stack: &str,
        flags: &MigrationFlags,
        files: FileChoice,
        with_registry_auth: bool,
    ) -> Result<FirstDeploy> {
        // The parser has the defaults of all other flags.
        let command = DeployArgs::augment_args(Command::new("deploy"));
        let matches = command.try_get_matches_from(["deploy", "--", stack]);
        let args = matches.and_then(|it| DeployArgs::from_arg_matches(&it));
        let mut args = args.map_err(|err| Error::usage(err.to_string()))?;
        args.protect = flags.protect.clone();
        if *args.protect.protect.get_or_insert(Mode::Auto) == Mode::Off {
            return Err(Error::usage(
                "only a protected stack mounts the copies: omit --protect=false",
            ));
        }
        args.files = flags.files.clone();
        args.files.compose_file = files.files;
        args.files.env_file = files.env_files;
        args.files.profile = files.profiles;
        args.detach = Some(true);
        args.with_registry_auth = with_registry_auth;
        Ok(FirstDeploy(args))
    }

    /// Runs the dry run as if the swarm had the copies. It prints only warnings.
    pub fn rehearse<'a>(
        &'a self,
        session: &'a mut Session,
        copies: Copies,
    ) -> BoxedFuture<'a, Rehearsed> {
        Box::pin(async move {
            let (mut args, result) = (self.0.clone(), Rc::<RefCell<Rehearsed>>::default());
            args.dry_run = true;
            args.rehearsal = Rehearsal {
                copies,
                result: Some(Rc::clone(&result)),
            };
            let mut quiet = Session {
                client: session.client.under(""),
                console: session.console.aside(true),
                config: session.config.clone(),
            };
            let outcome = deploy::deploy(&mut quiet, &args).await;
            let rehearsed = result.take();
            match outcome {
                Err(Error::WouldFail(_)) if !rehearsed.failures.is_empty() => Ok(rehearsed),
                outcome => outcome.map(|()| rehearsed),
            }
        })
    }

    /// Builds the images that the deploy would build, so that it finds them.
    pub fn build<'a>(session: &'a Session, rehearsed: &'a Rehearsed) -> BoxedFuture<'a, ()> {
        Box::pin(async move {
            let (project, keys) = (&rehearsed.project, rehearsed.builds.clone());
            let built = crate::compose::build_for_stack(
                session,
                project,
                (keys, Default::default()),
                false,
            );
            built.await.map(drop)
        })
    }

    /// Creates the services, and does not wait for them.
    pub fn run<'a>(&'a self, session: &'a mut Session) -> BoxedFuture<'a, ()> {
        Box::pin(deploy::deploy(session, &self.0))
    }
}
