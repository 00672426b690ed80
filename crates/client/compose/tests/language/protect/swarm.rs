//! A checkout in memory, and a swarm that remembers its deploys.

use std::collections::{BTreeMap, BTreeSet};

use api_types::image::Declared;
use api_types::network::Network;
use api_types::service::{Service, ServiceSpec};
use base64::prelude::{BASE64_STANDARD, Engine};
use compose::stack::protect::{
    self, Checkout, Entry, Facts, FileKind, Https, Loss, Mode, Options, Repository,
};
use compose::stack::{self, Found, Stack};
use compose::{Texts, Warning};
use notation::mounts::KEPT_FILES_LABEL;

/// Files by their absolute paths. A path that ends with `/` is a directory.
#[derive(Default)]
pub(super) struct Disk {
    pub(super) files: BTreeMap<String, String>,
    /// `None` without Git.
    pub(super) git: Option<Repository>,
    pub(super) ignored: BTreeSet<String>,
    /// What Git has for the files that were changed since.
    pub(super) committed: Texts,
    /// Where links lead.
    pub(super) links: Texts,
    /// What Git says instead of an answer.
    pub(super) error: Option<String>,
    pub(super) umask: u32,
    /// The files that only their owner may read.
    pub(super) private: BTreeSet<String>,
}

impl Disk {
    fn below<'a>(paths: impl Iterator<Item = &'a String>, directory: &str) -> Vec<&'a str> {
        let start = format!("{directory}/");
        paths.filter_map(|it| it.strip_prefix(&start)).collect()
    }
}

impl Checkout for Disk {
    fn stat(&self, path: &str, _: bool) -> Result<Option<(FileKind, u32)>, String> {
        let path = &self.real(path)?;
        let is_directory = !Disk::below(self.files.keys(), path).is_empty();
        let mode = if self.private.contains(path) {
            0o600
        } else {
            0o666 & !self.umask
        };
        let file = self.files.get(path).map(|_| (FileKind::File, mode));
        Ok(file.or(is_directory.then_some((FileKind::Directory, 0o777 & !self.umask))))
    }

    fn names(&self, directory: &str) -> Result<Vec<String>, String> {
        let paths = Disk::below(self.files.keys(), directory).into_iter();
        let names = paths.filter_map(|it| it.split('/').next().filter(|it| !it.is_empty()));
        Ok(Vec::from_iter(BTreeSet::from_iter(
            names.map(str::to_owned),
        )))
    }

    fn content(&self, path: &str, _: usize) -> Result<Vec<u8>, String> {
        Ok(self.files[path].clone().into_bytes())
    }

    fn link(&self, path: &str) -> Result<Vec<u8>, String> {
        Err(format!("{path} is not a link"))
    }

    fn real(&self, path: &str) -> Result<String, String> {
        Ok(self.links.get(path).map_or(path, String::as_str).into())
    }

    fn repository(&self) -> Result<Option<&Repository>, String> {
        self.error.clone().map_or(Ok(self.git.as_ref()), Err)
    }

    fn ignored(&self, paths: &[String]) -> Result<BTreeSet<String>, String> {
        let paths = paths.iter().filter(|it| self.ignored.contains(*it));
        Ok(paths.cloned().collect())
    }

    fn committed(&self, path: &str) -> Result<Vec<u8>, String> {
        let text = self.committed.get(path).or(self.files.get(path));
        Ok(text.cloned().unwrap_or_default().into_bytes())
    }

    fn pack(&self, entries: &[Entry]) -> Result<(Vec<u8>, usize), String> {
        let shown = |it: &Entry| match it.kind {
            FileKind::Directory => format!("{}/", it.path),
            _ => format!("{}={}", it.path, String::from_utf8_lossy(&it.data)),
        };
        let text = Vec::from_iter(entries.iter().map(shown)).join(" ");
        Ok((text.clone().into_bytes(), text.len()))
    }
}

/// The project `app` in `/ann/app`, and its swarm.
pub(super) struct Swarm {
    pub(super) disk: Disk,
    pub(super) facts: Facts,
    /// The volumes that every image declares.
    pub(super) declared: Vec<String>,
    /// The leader's reason why the stack's writes would wait.
    pub(super) open_exit: &'static str,
    /// Whether the images can be read.
    pub(super) reads_images: bool,
    pub(super) networks: Vec<Network>,
    /// Those of the last deploy, with its table and summary.
    pub(super) said: String,
    /// What the last deploy would have lost.
    pub(super) losses: Vec<Loss>,
    /// The lines in which the last deploy has named its changes.
    pub(super) changes: Vec<String>,
    /// The content of each version of a secret.
    secrets: Texts,
    /// The client's variables.
    pub(super) environment: Texts,
    /// Those of `stack env`.
    pub(super) variables: Texts,
    /// Whether the services that have left the files keep running, as without `--prune`.
    pub(super) keeps_orphans: bool,
    /// The options that the swarm has kept at `stack rm`.
    removed: Option<notation::stack_options::StackOptions>,
}

impl Swarm {
    /// Three hosts, and a [checkout](Swarm::check_out).
    pub(super) fn with(files: &[&str]) -> Swarm {
        let mut facts = Facts::default();
        (facts.swarm.hosts, facts.swarm.has_claims) = (3, true);
        let mut swarm = Swarm {
            disk: Disk::default(),
            facts,
            declared: Vec::new(),
            reads_images: true,
            networks: Vec::new(),
            said: String::new(),
            losses: Vec::new(),
            changes: Vec::new(),
            secrets: Texts::new(),
            variables: Texts::new(),
            keeps_orphans: false,
            removed: None,
            open_exit: "",
            environment: [("HOME".into(), "/ann".into())].into(),
        };
        swarm.check_out(files);
        swarm
    }

    /// Each file is `PATH=CONTENT`. Git tracks it, unless it begins with `?`, or with `!` if Git ignores it. The disk lacks
    /// one that ends with `-`.
    pub(super) fn check_out(&mut self, files: &[&str]) {
        let mut git = Repository {
            root: "/ann".into(),
            ..Repository::default()
        };
        self.disk = Disk {
            umask: 0o022,
            ..Disk::default()
        };
        for file in files {
            let (path, content) = file.split_once('=').unwrap_or((file, ""));
            let whole = absolute(path.trim_start_matches(['?', '!']).trim_end_matches('-'));
            (git.files).extend((!path.starts_with(['?', '!'])).then(|| whole.clone()));
            (self.disk.ignored).extend(path.starts_with('!').then(|| whole.clone()));
            (self.disk.files).extend((!path.ends_with('-')).then(|| (whole, content.into())));
        }
        git.files.insert(absolute("compose.yaml"));
        self.disk.git = Some(git);
    }

    /// Makes the record like one of 0.7.0, which has no flags.
    pub(super) fn forget_flags(&mut self) {
        if let Some(record) = &mut self.facts.swarm.record {
            (record.names_files, record.env_files) = (false, Vec::new());
        }
    }

    /// Changes a tracked file without a commit.
    pub(super) fn edit(&mut self, path: &str, text: &str) {
        let committed = self.disk.files.insert(absolute(path), text.into()).unwrap();
        let empty = &mut self.disk.git.as_mut().unwrap().empty;
        empty.extend(committed.is_empty().then(|| absolute(path)));
        self.disk.committed.insert(absolute(path), committed);
    }

    /// Stores the secrets as a deploy and the leader do, and gives the services their versions.
    fn store_secrets(&mut self, stack: &mut Stack) -> Found {
        let mut found = Found::default();
        for wanted in &stack.secrets_and_configs {
            let first = &wanted.spec.name;
            let content = BASE64_STANDARD.decode(&wanted.spec.data).unwrap();
            let mut content = String::from_utf8(content).unwrap();
            if let Some(kept) = wanted.spec.labels.get(KEPT_FILES_LABEL) {
                let kept: Vec<String> = serde_json::from_str(kept).unwrap();
                for path in &kept[1..] {
                    let mut files = self.secrets[&kept[0]].split(' ');
                    content = format!(
                        "{content} {}",
                        files
                            .find(|it| it.starts_with(&format!("{path}=")))
                            .unwrap()
                    );
                }
            }
            let mut same = self
                .secrets
                .iter()
                .filter(|it| it.0.starts_with(first) && *it.1 == content);
            let same = same.next().map(|it| it.0.clone());
            let version = (wanted.version.clone().or(same))
                .or(wanted.is_external.then(|| first.clone()))
                .unwrap_or(format!("{first}.v{}", self.secrets.len() + 2));
            self.secrets.entry(version.clone()).or_insert(content);
            let containers = stack
                .services
                .iter_mut()
                .flat_map(|it| &mut it.task_template.container_spec);
            for used in containers
                .flat_map(|it| &mut it.secrets)
                .filter(|it| it.secret_name == *first)
            {
                used.secret_name.clone_from(&version);
            }
            (found.secrets_and_configs)
                .insert((wanted.kind, first.clone()), (version, String::new()));
        }
        found
    }

    /// `services` and `flags` are as in a file and on the command line. Returns the refusals.
    pub(super) fn deploy(&mut self, services: &str, flags: &str) -> Result<(), String> {
        let volumes = "{named: {}, other: {}, memory: {driver_opts: {type: tmpfs, device: tmpfs}}, outer: {external: true}, bound: {driver_opts: {type: none, o: bind, device: /srv}}, mislabelled: {driver_opts: {type: nfs, o: bind, device: /srv}}, share: {driver_opts: {type: nfs, device: ':/srv'}}, logs: {driver_opts: {o: bind, device: /var/log}}, plugin: {driver: rexray}, typed: {driver_opts: {type: tmpfs}}, kept: {name: app_db.at.d}, x: {name: app_dir.x}}";
        let secrets = match services.contains("[word]") {
            true => "{word: {environment: WORD}}",
            false => "{token: {file: ./token}}",
        };
        let secrets = if services.contains("secrets:") {
            secrets
        } else {
            "{}"
        };
        let networks = match services.contains("networks: [proxy") || services.contains("[base]") {
            true => ", networks: {proxy: {external: true}, base: {external: true}}",
            false if services.contains("[closed]") => ", networks: {closed: {internal: true}}",
            false if services.contains("[sealed]") => {
                ", networks: {sealed: {driver_opts: {encrypted: ''}}}"
            }
            false => "",
        };
        let file = format!(
            "{{services: {{{services}}}, volumes: {volumes}, secrets: {secrets}{networks}}}"
        );
        self.disk.files.insert(absolute("compose.yaml"), file);
        let (files, mut given) = (self.disk.files.clone(), options(flags));
        given.stored = (self.removed.clone()).filter(|_| self.facts.deployed.is_empty());
        let kept = protect::spellings(&given.keep);
        let record = self.facts.swarm.record.clone().unwrap_or_default();
        let named = flags.split(' ').filter_map(|it| it.strip_prefix("-c="));
        let loading = compose::Options {
            working_directory: "/ann/app".into(),
            environment: self.environment.clone(),
            files: named.map(str::to_owned).collect(),
            name: Some("app".into()),
            is_stack: true,
            is_protected: true,
            swarm_variables: self.variables.clone(),
            profiles: flags
                .split(' ')
                .filter_map(|it| it.strip_prefix("--profile="))
                .map(str::to_owned)
                .collect(),
            env_files: flags
                .split(' ')
                .filter_map(|it| it.strip_prefix("--env-file="))
                .map(str::to_owned)
                .collect(),
            ..compose::Options::default()
        };
        let running = protect::Running {
            record: &record,
            deployed: &self.facts.deployed,
            keep: &Vec::from_iter(given.keep.clone()),
            accept: &Vec::from_iter(given.accept.clone()),
        };
        let loaded = protect::load(loading, &files, &running, |_| &self.disk)
            .map_err(|it| it.to_string())?;
        let (mut project, mut warnings) = (loaded.project, loaded.warnings);
        refused(
            &[],
            &protect::keep_secrets(&mut project, &self.facts.deployed, &kept, &files),
        )?;
        if given
            .traefik_routes
            .or(protect::remembered(&project, &self.facts.deployed).traefik_routes)
            == Some(true)
        {
            warnings.extend(protect::replace_traefik_networks(
                &mut project,
                &self.networks,
            ));
        }
        let mut stack = stack::convert(&project, &files, &mut Vec::new()).unwrap();
        let declared = Declared {
            volumes: self.declared.clone(),
            ports: vec!["3000/tcp".into()],
        };
        let images = stack
            .services
            .iter()
            .map(|it| (it.name.clone(), declared.clone()));
        self.facts.images = images.filter(|_| self.reads_images).collect();
        let (facts, text) = (&self.facts, |error: compose::Error| error.to_string());
        let options = given
            .complete(&project, &stack, &facts.deployed)
            .map_err(text)?;
        let lines = |all: &[Warning]| String::from_iter(all.iter().map(|it| format!("{it}\n")));
        let routes =
            protect::route(&mut stack, &project, &options, facts, &mut warnings).map_err(text)?;
        self.said = lines(&warnings);
        let mut record = None;
        if options.mode.is_some() {
            let report = protect::apply(
                &mut stack,
                &project,
                &options,
                facts,
                &self.disk,
                &mut warnings,
            );
            let mut report =
                report.map_err(|(refusals, losses)| refused(&refusals, &losses).unwrap_err())?;
            let message = protect::judge_waits(&mut report, Some(self.open_exit))?;
            let about = String::new();
            warnings.extend(message.map(|message| compose::Warning { about, message }));
            self.losses = report.losses;
            self.changes.clone_from(&report.changes);
            refused(&[], &self.losses)?;
            record = report.record;
            let rows = report
                .decisions
                .iter()
                .chain(&routes)
                .map(|it| format!("{}: {}\n", it.source, it.detail));
            self.said = lines(&warnings)
                + &String::from_iter(rows)
                + &[report.summary, report.changes].concat().join("\n");
        } else {
            refused(&[], &protect::ask(&mut stack, &project, &options, facts))?;
            protect::ensure_none_is_dropped(&project, &stack, &facts.deployed).map_err(text)?;
            if facts.deployed.is_empty() && !flags.contains("--protect=false") {
                protect::ensure_none_is_left(&project, &stack, facts).map_err(text)?;
            }
        }
        let found = self.store_secrets(&mut stack);
        self.facts.swarm.record = record.and_then(|it| protect::completed(it, "app", &found));
        let deployed = stack.services.iter().cloned().map(|spec| Service {
            spec,
            ..Service::default()
        });
        let is_left_alone = |old: &Service| {
            let is_orphan = stack.services.iter().all(|it| it.name != old.spec.name);
            stack.disabled.contains(&old.spec.name) || (self.keeps_orphans && is_orphan)
        };
        let left = self.facts.deployed.iter().filter(|it| is_left_alone(it));
        self.facts.deployed = deployed.chain(left.cloned()).collect();
        for Service { spec, .. } in &self.facts.deployed {
            let name = spec.labels.get("starling.stack.hostname");
            self.facts
                .swarm
                .host_names
                .extend(name.map(|name| api_types::stack::StackHostName {
                    service: spec.name.clone(),
                    name: name.clone(),
                    ..Default::default()
                }));
        }
        Ok(())
    }

    /// A deploy with the flags that its refusal prints for the files that Git does not track.
    #[track_caller]
    pub(super) fn deploy_untracked(&mut self, services: &str, flags: &str) {
        let Err(refusal) = self.deploy(services, flags) else {
            return;
        };
        let lines = refusal
            .lines()
            .filter(|it| it.contains("Git does not track"));
        let cures = lines.filter_map(|it| it.rsplit('`').nth(1));
        let cures = Vec::from_iter(cures.map(|it| it.replace(" .", "=."))).join(" ");
        self.deploy(services, &format!("{flags} {cures}")).unwrap();
    }

    /// `stack rm`, after which a volume keeps its claim.
    pub(super) fn remove(&mut self) {
        let services = std::mem::take(&mut self.facts.deployed);
        let labels = services.iter().map(|it| (&it.spec.name, &it.spec.labels));
        self.removed = Some(notation::stack_options::StackOptions::of(labels));
        self.facts.swarm.record = None;
    }

    /// Leaves the stack as a release without the label `starling.KEY` has deployed it.
    pub(super) fn drop_label(&mut self, key: &str) {
        for service in &mut self.facts.deployed {
            service.spec.labels.remove(&format!("starling.{key}"));
        }
    }

    pub(super) fn spec(&self, service: &str) -> &ServiceSpec {
        let mut all = self.facts.deployed.iter().map(|it| &it.spec);
        all.find(|it| it.name == format!("app_{service}")).unwrap()
    }

    pub(super) fn label(&self, service: &str, key: &str) -> &str {
        let value = self.spec(service).labels.get(&format!("starling.{key}"));
        value.map_or("", String::as_str)
    }

    /// Each mount as `TARGET SOURCE[/SUBPATH]`, and each archive as `TARGET [CONTENT]`.
    pub(super) fn mounts(&self, service: &str) -> Vec<String> {
        let container = self
            .spec(service)
            .task_template
            .container_spec
            .clone()
            .unwrap();
        let mounts = container.mounts.into_iter().map(|it| {
            let subpath = it.volume_options.unwrap_or_default().subpath;
            let text = format!("{} {}/{subpath}", it.target, it.source);
            text.trim_end_matches('/').to_owned()
        });
        let archives = container.secrets.into_iter();
        let archives = archives.map(|it| {
            format!(
                "{} [{}]",
                it.file.unwrap().name,
                self.secrets[&it.secret_name]
            )
        });
        mounts.chain(archives).collect()
    }
}

fn refused(refusals: &[Warning], losses: &[Loss]) -> Result<(), String> {
    // One line for each loss, so that a test can tell whose remedy it finds.
    let lines = losses.iter().map(Loss::lines);
    let lines = lines.map(|it| format!("{} {}", it[0], it[1..].join("; ")));
    let lines = Vec::from_iter(lines.chain(refusals.iter().map(Warning::to_string)));
    match lines.is_empty() {
        true => Ok(()),
        false => Err(lines.join("\n")),
    }
}

fn absolute(path: &str) -> String {
    match path.strip_prefix("../") {
        Some(rest) => format!("/ann/{rest}"),
        None => format!("/ann/app/{path}"),
    }
}

fn options(flags: &str) -> Options {
    let mut options = Options::default();
    for flag in flags.split_whitespace() {
        match flag.split_once('=').unwrap_or((flag, "true")) {
            ("--protect", mode) => options.mode = Some(Mode::parse(mode).unwrap()),
            ("--spread", value) => options.spread = Some(value == "true"),
            ("--absolute-volumes", value) => options.absolute_volumes = Some(value == "true"),
            ("--traefik-routes", value) => options.traefik_routes = Some(value == "true"),
            ("--backup-every", every) => options.backup_every = Some(every.into()),
            ("--https", name) => options.https.push(Https::parse(name).unwrap()),
            ("--upload", path) => drop(options.upload.insert(path.into())),
            ("--empty", path) => drop(options.empty.insert(path.into())),
            ("--omit", path) => drop(options.omit.insert(path.into())),
            ("--keep", name) => drop(options.keep.insert(name.into())),
            ("--accept", name) => drop(options.accept.insert(name.into())),
            ("-c" | "--env-file" | "--profile", _) => {}
            _ => panic!("there is no flag {flag}"),
        }
    }
    options
}
