//! A checkout in memory, and a swarm that remembers its deploys.

use std::collections::{BTreeMap, BTreeSet};

use api_types::image::Declared;
use api_types::service::{Service, ServiceSpec};
use compose::stack::protect::{self, Checkout, Entry, Facts, FileKind, Https, Mode, Options};
use compose::stack::{self, Stack};
use compose::{Texts, Warning};

/// Files by their absolute paths. A path that ends with `/` is a directory.
#[derive(Default)]
pub(super) struct Disk {
    pub(super) files: BTreeMap<String, String>,
    /// `None` without Git.
    pub(super) tracked: Option<BTreeSet<String>>,
}

impl Disk {
    fn below<'a>(paths: impl Iterator<Item = &'a String>, directory: &str) -> Vec<&'a str> {
        let start = format!("{directory}/");
        paths.filter_map(|it| it.strip_prefix(&start)).collect()
    }
}

impl Checkout for Disk {
    fn stat(&self, path: &str, _: bool) -> Result<Option<(FileKind, u32)>, String> {
        let is_directory = !Disk::below(self.files.keys(), path).is_empty();
        let file = self.files.get(path).map(|_| (FileKind::File, 0o640));
        Ok(file.or(is_directory.then_some((FileKind::Directory, 0o755))))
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

    fn tracked(&self, directory: &str) -> Option<BTreeSet<String>> {
        let paths = Disk::below(self.tracked.as_ref()?.iter(), directory);
        Some(paths.into_iter().map(str::to_owned).collect())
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
    /// Those of the last deploy, with its table and summary.
    pub(super) said: String,
    stack: Option<Stack>,
}

impl Swarm {
    /// Three hosts. Each file is `PATH=CONTENT`, and Git tracks it unless it begins with `?`.
    pub(super) fn with(files: &[&str]) -> Swarm {
        let mut disk = Disk::default();
        for file in files {
            let (path, content) = file.split_once('=').unwrap_or((file, ""));
            let whole = absolute(path.trim_start_matches('?'));
            let tracked = disk.tracked.get_or_insert_default();
            tracked.extend((!path.starts_with('?')).then(|| whole.clone()));
            disk.files.insert(whole, content.into());
        }
        disk.tracked.get_or_insert_default();
        let mut facts = Facts::default();
        (facts.swarm.hosts, facts.swarm.has_claims) = (3, true);
        Swarm {
            disk,
            facts,
            declared: Vec::new(),
            said: String::new(),
            stack: None,
        }
    }

    /// `services` and `flags` are as in a file and on the command line. Returns the refusals.
    pub(super) fn deploy(&mut self, services: &str, flags: &str) -> Result<(), String> {
        let volumes =
            "{named: {}, other: {}, bound: {driver_opts: {type: none, o: bind, device: /srv}}}";
        let file = format!("{{services: {{{services}}}, volumes: {volumes}}}");
        let files = Texts::from([("/ann/app/compose.yaml".into(), file)]);
        let loading = compose::Options {
            working_directory: "/ann/app".into(),
            environment: [("HOME".into(), "/ann".into())].into(),
            name: Some("app".into()),
            is_stack: true,
            ..compose::Options::default()
        };
        let project = compose::load(&loading, &files).unwrap().project;
        let mut stack = stack::convert(&project, &files, &mut Vec::new()).unwrap();
        let declared = Declared {
            volumes: self.declared.clone(),
            ports: vec!["3000/tcp".into()],
        };
        let images = stack
            .services
            .iter()
            .map(|it| (it.name.clone(), declared.clone()));
        self.facts.images = images.collect();
        let (facts, text) = (&self.facts, |error: compose::Error| error.to_string());
        let options = options(flags)
            .complete(&project, &stack, &facts.deployed)
            .map_err(text)?;
        protect::route(&mut stack, &project, &options.https, facts).map_err(text)?;
        let (mut warnings, lines) = (Vec::new(), |all: &[Warning]| {
            String::from_iter(all.iter().map(|it| format!("{it}\n")))
        });
        self.said.clear();
        if options.mode.is_some() {
            let report = protect::apply(
                &mut stack,
                &project,
                &options,
                facts,
                &self.disk,
                &mut warnings,
            );
            let report = report.map_err(|refusals| lines(&refusals))?;
            let rows = report
                .decisions
                .iter()
                .map(|it| format!("{}: {}\n", it.source, it.detail));
            self.said = lines(&warnings) + &String::from_iter(rows) + &report.summary.join("\n");
        } else {
            protect::ensure_none_is_dropped(&project, &stack, &facts.deployed).map_err(text)?;
        }
        let deployed = stack.services.iter().cloned().map(|spec| Service {
            spec,
            ..Service::default()
        });
        (self.facts.deployed, self.stack) = (deployed.collect(), Some(stack));
        Ok(())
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
        let archives = container.secrets.into_iter().map(|it| {
            let mut all = self.stack.iter().flat_map(|it| &it.secrets_and_configs);
            let secret = all
                .find(|secret| secret.spec.name == it.secret_name)
                .unwrap();
            let content =
                base64::Engine::decode(&base64::prelude::BASE64_STANDARD, &secret.spec.data);
            format!(
                "{} [{}]",
                it.file.unwrap().name,
                String::from_utf8(content.unwrap()).unwrap()
            )
        });
        mounts.chain(archives).collect()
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
            ("--https", name) => options.https.push(Https::parse(name).unwrap()),
            ("--upload", path) => drop(options.upload.insert(path.into())),
            ("--empty", path) => drop(options.empty.insert(path.into())),
            _ => panic!("there is no flag {flag}"),
        }
    }
    options
}
