//! The steps of one seed, and the rules by which each deploy is judged.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::random::Random;

use super::application::{Application, Fact, Id, Origin, Service, Source};
use super::checkout::Checkout;
use super::commits::{Author, Change, Needs, chance};
use super::refusal::{self, Way};
use super::repository::{Project, SECOND_WRITER, STACK};
use super::swarm::{Ended, Swarm};

const DEPLOY: &str = "stack deploy --detach=false -q --resolve-image never";
/// A cure may uncover another loss: a sparse checkout that gets its directories still lacks its submodules.
const MOST_REFUSALS: usize = 3;

pub(super) struct OldClients {
    /// That of the previous release.
    pub(super) previous: PathBuf,
    /// That of 0.6.0, whose stacks have no record.
    pub(super) without_record: PathBuf,
    /// That of 0.5.0.
    pub(super) without_protect: PathBuf,
}

pub(super) struct Life<'a> {
    swarm: Swarm,
    clients: &'a OldClients,
    random: Random,
    log: &'a mut Vec<String>,
    application: Application,
    project: Project,
    /// What the services found after the last step.
    before: Vec<Fact>,
    /// Whether the only deploy was that of 0.6.0, which records neither variables nor files.
    lacks_record: bool,
    /// Whether an earlier commit has left a volume with data unused.
    has_unmounted: bool,
}

/// The ways on that the user takes in one step.
#[derive(Clone, Copy, PartialEq)]
enum Choice {
    /// Any that loses nothing.
    Keep,
    /// The last of each loss, which accepts it.
    Accept,
}

impl<'a> Life<'a> {
    pub(super) fn run(
        seed: u64,
        steps: usize,
        clients: &'a OldClients,
        log: &'a mut Vec<String>,
    ) -> Result<()> {
        let mut random = Random::new(seed);
        let mut life = Life {
            swarm: Swarm::start()?,
            application: Author::new(&Application::default(), &mut random).begin(),
            clients,
            random,
            log,
            project: Project::default(),
            before: Vec::new(),
            lacks_record: false,
            has_unmounted: false,
        };
        let outcome = life.begin();
        let outcome = outcome.and_then(|()| (1..steps).try_for_each(|_| life.step()));
        if outcome.is_err() {
            life.log.push(life.project.compose_files());
        }
        life.swarm.cluster.take_down().and(outcome)
    }

    fn begin(&mut self) -> Result<()> {
        self.commit()?;
        self.lacks_record = chance(&mut self.random, 25);
        let client = match self.lacks_record {
            true => self.clients.without_record.display().to_string(),
            false => "starling".into(),
        };
        self.log.push(format!("the first deploy, by {client}"));
        let files = Checkout::LAPTOP.files(&self.project);
        let deploy = format!("cd laptop; {client} {DEPLOY} --protect {files} {STACK}");
        self.swarm.sh(&deploy)?;
        self.ensure_whole()?;
        self.write_rows()
    }

    fn commit(&mut self) -> Result<()> {
        let project = Project::of(&self.application);
        let script = project.write(&self.project, &self.swarm.home())?;
        self.project = project;
        self.swarm.sh(&script)
    }

    fn step(&mut self) -> Result<()> {
        if chance(&mut self.random, 12) {
            self.deploy_without_protect()?;
        }
        let (application, mut change) = Author::new(&self.application, &mut self.random).go_on();
        let count = |it: &Application| it.services.iter().map(|it| it.mounts.len()).sum::<usize>();
        let unmounts =
            count(&application) < count(&self.application) || !change.endangered.is_empty();
        self.application = application;
        self.log.push(format!("commits: {:?}", change.subjects));
        let had_override = self.project.has_override();
        self.commit()?;
        // Only Git tells a file that a commit has deleted from one that the checkout lacks.
        if had_override && !self.project.has_override() {
            change.need(Needs::Git);
        }
        if self.lacks_record {
            change.need(Needs::Laptop);
        }
        // Without `--prune`, both services would publish the same ports.
        let may_forget = |it: &Service| {
            let keeps_data = it.mounts.iter().any(|it| it.source != Source::Anonymous);
            keeps_data || (!it.mounts.is_empty() && it.ports.is_empty())
        };
        let prunes =
            !(change.left.as_ref().is_some_and(may_forget) && chance(&mut self.random, 50));
        // The managers cannot see what else that client would lose.
        let is_for_old_client = change.endangered.is_empty()
            && change.new_secret.is_none()
            && (prunes || change.subjects.len() == 1)
            && !self.application.has(Origin::Nowhere);
        let is_by_previous = is_for_old_client && chance(&mut self.random, 20);
        if !(is_by_previous && self.deploy_by_previous(&change, prunes)?) {
            self.deploy_by_ours(&change, prunes)?;
        }
        self.lacks_record = false;
        self.has_unmounted |= unmounts;
        self.write_rows()
    }

    /// A client that does not know the protection must not end it.
    fn deploy_without_protect(&mut self) -> Result<()> {
        let client = match chance(&mut self.random, 50) && !self.project.has_env_file() {
            true => "docker".into(),
            false => self.clients.without_protect.display().to_string(),
        };
        let files = Checkout::LAPTOP.files(&self.project);
        let script =
            format!("cd laptop; {client} stack deploy --resolve-image never {files} {STACK}");
        self.log.push(format!("a deploy by {client}"));
        let refusal = self.attempt(&script, false)?;
        let refusal = refusal.context("a client without --protect has updated the stack")?;
        let reason = refusal.printed.lines().last().unwrap_or_default();
        self.log.push(format!("  refused: {reason}"));
        Ok(())
    }

    /// Returns whether it has deployed. Its own guards may refuse what is harmless. The managers may only refuse a renamed writer,
    /// which that client tries without the rest of its deploy.
    fn deploy_by_previous(&mut self, change: &Change, prunes: bool) -> Result<bool> {
        let (client, files) = (
            self.clients.previous.display(),
            Checkout::LAPTOP.files(&self.project),
        );
        let prune = if prunes { "--prune" } else { "" };
        self.log.push(format!("  by the previous release {prune}"));
        let script = format!("cd laptop; {client} {DEPLOY} {files} {prune} {STACK}");
        let Some(Ended { printed, .. }) = self.attempt(&script, false)? else {
            ensure!(prunes, "a renamed service has become a second writer");
            return self.ensure_whole().map(|()| true);
        };
        let is_own = printed.contains("and nothing was changed:");
        let is_renamed = change.left.is_some() && printed.contains("would be a second writer");
        ensure!(
            is_own || is_renamed || !prunes,
            "a harmless deploy has failed: {printed}"
        );
        self.log.push("  refused".into());
        Ok(false)
    }

    fn deploy_by_ours(&mut self, change: &Change, prunes: bool) -> Result<()> {
        let checkout = Checkout::choose(&mut self.random, change, &self.project);
        let prune = if prunes { "" } else { ", without --prune" };
        self.log.push(format!("  from {checkout}{prune}"));
        self.swarm.sh(&checkout.create(&self.project))?;
        let facts = self.application.facts();
        let lacking = facts.iter().filter(|it| checkout.lacks(it.origin));
        let mut endangered = BTreeSet::from_iter(lacking.map(|it| it.id));
        endangered.extend(&change.endangered);
        // Without a record, nothing says that an earlier commit has unmounted the data, and not the one that adds a volume.
        // Nor does anything say that Git has tracked the files of a directory that is gone.
        let is_in_doubt = self.lacks_record
            && ((self.has_unmounted && change.adds_mount) || change.empties_directory);
        let is_harmless =
            endangered.is_empty() && prunes && change.new_secret.is_none() && !is_in_doubt;
        let choice = if chance(&mut self.random, 25) || is_in_doubt {
            Choice::Accept
        } else {
            Choice::Keep
        };

        let containers = self.swarm.state()?.containers;
        let taken = self.deploy(&checkout, prunes, is_harmless, choice)?;
        if let Some(id) = change.new_secret {
            ensure!(!taken.is_empty(), "an ignored file was uploaded unasked");
            if taken.iter().any(|it| it.has("--omit")) {
                let uploads = self.application.uploads();
                uploads.for_each(|upload| upload.settings.retain(|it| it.id != id));
                self.commit()?;
            }
        }
        if let Some(left) = change.left.as_ref().filter(|_| !prunes) {
            // Its task notes a second writer when it ends.
            let name = format!("{STACK}_{}", left.name);
            self.swarm.try_sh(&format!("starling service rm {name}"))?;
        }
        if change.subjects.is_empty() && taken.is_empty() && !self.lacks_record {
            let is_same = self.swarm.state()?.containers == containers;
            ensure!(is_same, "the same commit has replaced a task");
        }
        self.judge(change, &endangered, &taken)
    }

    /// Only what was endangered may be missing, and only at the user's request. The laptop then brings settings back.
    fn judge(&mut self, change: &Change, endangered: &BTreeSet<Id>, taken: &[Way]) -> Result<()> {
        let has_accepted = taken.iter().any(Way::loses);
        let has_kept = taken.iter().any(|it| it.has("--keep"));
        let (missing, surplus) = self.differences()?;
        for (fact, found) in &missing {
            let earlier = self.before.iter().find(|it| it.id == fact.id);
            let is_setting = !fact.key.contains("/row");
            let is_as_before = is_setting && earlier.map(|it| &it.value) == found.as_ref();
            let is_asked = has_accepted || (has_kept && is_as_before);
            ensure!(
                is_asked && endangered.contains(&fact.id),
                describe(fact, found)
            );
            if change.endangered.contains(&fact.id) || fact.origin == Origin::Nowhere {
                self.application.forget(fact.id);
            }
        }
        ensure!(
            has_kept || has_accepted || surplus.is_empty(),
            "left over: {surplus:?}"
        );
        if missing.is_empty() && surplus.is_empty() {
            return Ok(());
        }
        self.log.push("  and again from the laptop".into());
        self.commit()?;
        self.deploy(&Checkout::LAPTOP, true, false, Choice::Keep)?;
        self.ensure_whole()
    }

    /// Deploys with our client, and follows its refusals until it succeeds. Returns the ways that it has taken.
    fn deploy(
        &mut self,
        checkout: &Checkout,
        prunes: bool,
        is_harmless: bool,
        choice: Choice,
    ) -> Result<Vec<Way>> {
        let (enter, mut files) = (checkout.enter(), checkout.files(&self.project));
        let mut options = BTreeSet::from_iter(prunes.then(|| "--prune".to_owned()));
        let mut taken = Vec::new();
        for _ in 0..=MOST_REFUSALS {
            let all = Vec::from_iter(options.iter().map(String::as_str)).join(" ");
            let script = format!("{enter}; starling {DEPLOY} {files} {all} {STACK}");
            let Some(Ended { code, printed }) = self.attempt(&script, true)? else {
                for command in taken.iter().filter_map(|it: &Way| it.afterwards.as_ref()) {
                    self.swarm.sh(command)?;
                }
                return Ok(taken);
            };
            let lines = printed.lines().filter(|it| it.starts_with("  "));
            self.log.extend(lines.map(|it| format!("  refused:{it}")));
            ensure!(!is_harmless, "a harmless deploy was refused: {printed}");
            ensure!(code == Some(1), "it ended with {code:?}: {printed}");
            let mut commands = Vec::new();
            // One loss may follow from another, as a public port from a missing variable, and then ends with it.
            let losses = refusal::ways(&printed).context(printed)?.into_iter();
            let chosen = Vec::from_iter(losses.filter_map(|ways| self.choose(ways, choice)));
            ensure!(!chosen.is_empty(), "each way on loses something");
            for way in chosen {
                self.log.push(format!("  taken: {way:?}"));
                for option in &way.options {
                    match option.starts_with("-c ") {
                        true => files.clone_from(option),
                        false => drop(options.insert(option.clone())),
                    }
                }
                for command in &way.commands {
                    if !commands.contains(command) {
                        let ran = self.swarm.sh(&format!("{enter}; {command}"));
                        ran.context("a printed cure has failed")?;
                        commands.push(command.clone());
                    }
                }
                taken.push(way);
            }
        }
        bail!("the printed cures do not end the refusals")
    }

    fn choose(&mut self, mut ways: Vec<Way>, choice: Choice) -> Option<Way> {
        if choice == Choice::Accept {
            return ways.pop();
        }
        ways.retain(|it| !it.loses() && !it.has("--omit"));
        (!ways.is_empty()).then(|| self.random.pick(&ways).clone())
    }

    /// Runs a deploy. If that fails, it must have changed nothing. Other clients store their secrets before they ask.
    fn attempt(&self, script: &str, is_ours: bool) -> Result<Option<Ended>> {
        let mut before = self.swarm.state()?;
        let ended = self.swarm.try_sh(script)?;
        if ended.code == Some(0) {
            return Ok(None);
        }
        let after = self.swarm.state()?;
        if !is_ours {
            before.secrets.clone_from(&after.secrets);
        }
        let parts = [
            ("services", before.specs, after.specs),
            ("containers", before.containers, after.containers),
            ("volumes", before.volumes, after.volumes),
            ("secrets", before.secrets, after.secrets),
        ];
        for (name, before, after) in parts {
            let printed = &ended.printed;
            ensure!(
                before == after,
                "a failed deploy has changed {name}: {printed}"
            );
        }
        Ok(Some(ended))
    }

    /// The facts that the services do not find, each with what they find instead; and the settings that they should not find.
    fn differences(&self) -> Result<(Vec<Missing>, Vec<String>)> {
        self.swarm.runs_only(&self.application.services)?;
        let mut found = self.swarm.read(&self.application.services)?;
        let mut missing = Vec::new();
        for fact in self.application.facts() {
            let value = found.remove(&(fact.service.clone(), fact.key.clone()));
            if value.as_ref() != Some(&fact.value) {
                missing.push((fact, value));
            }
        }
        let others = found.into_keys().map(|it| format!("{}: {}", it.0, it.1));
        let others = Vec::from_iter(others.filter(|it| !it.contains("/row")));
        let twice = others.iter().find(|it| it.ends_with(SECOND_WRITER));
        ensure!(twice.is_none(), "two tasks have written at once: {twice:?}");
        Ok((missing, others))
    }

    fn ensure_whole(&self) -> Result<()> {
        let (missing, surplus) = self.differences()?;
        if let Some((fact, found)) = missing.first() {
            bail!(describe(fact, found));
        }
        ensure!(surplus.is_empty(), "left over: {surplus:?}");
        Ok(())
    }

    fn write_rows(&mut self) -> Result<()> {
        let row = self.application.new_id();
        for service in &self.application.services {
            self.swarm.write_row(service, row)?;
        }
        for table in self.application.mounts().flat_map(|it| &mut it.tables) {
            table.rows.push(row);
        }
        self.before = self.application.facts();
        Ok(())
    }
}

type Missing = (Fact, Option<String>);

fn describe(fact: &Fact, found: &Option<String>) -> String {
    let Fact {
        service,
        key,
        value,
        ..
    } = fact;
    format!("{service} has lost {key}: it finds {found:?} instead of {value}")
}
