//! Writes the application into the Git repository on its author's laptop.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::Result;
use cluster_tests::hosts::IMAGE;
use serde_json::{Map, Value, json};

use super::application::{Application, Form, Git, Given, Mount, Port, Service, Source};

pub(super) const STACK: &str = "shop";
pub(super) const FILE: &str = "compose.yaml";
pub(super) const OVERRIDE: &str = "production.yaml";
/// A task leaves this file in a table if another task began to write there before it had ended.
pub(super) const SECOND_WRITER: &str = "second-writer";

/// The files of one version, by their paths.
#[derive(Default)]
pub(super) struct Project {
    files: BTreeMap<String, (Git, String)>,
    submodules: Vec<String>,
}

/// Like a database, it takes a moment to stop.
fn program(service: &Service) -> String {
    let each = format!("for table in {}; do", service.tables().join(" "));
    format!(
        "cat /proc/sys/kernel/random/uuid >/tmp/id; {each} mkdir -p $$table; cp /tmp/id $$table/writer; done; \
         trap 'usleep 100000; {each} cmp -s /tmp/id $$table/writer || touch $$table/{SECOND_WRITER}; done; exit 0' TERM; \
         httpd -p 80; touch /tmp/ready; sleep 1d & wait"
    )
}

fn mount_entry(mount: &Mount) -> String {
    match &mount.source {
        Source::Named(key, _) => format!("{key}:{}", mount.target),
        Source::Directory(path) => format!("./{path}:{}", mount.target),
        Source::Anonymous => mount.target.clone(),
    }
}

fn port_entry(port: &Port, in_override: bool) -> String {
    let address = match port.private {
        Some(Given::DotEnv) => format!("${{BIND{}:-0.0.0.0}}:", port.id),
        Some(Given::Override) if !in_override => String::new(),
        Some(_) => "127.0.0.1:".into(),
        None => String::new(),
    };
    format!("{address}{}:80", port.number())
}

/// The keys of a service in one of the two files, each with its YAML.
fn keys(service: &Service, in_override: bool) -> Vec<(&'static str, String)> {
    let mounts = service.mounts.iter();
    let mounts = mounts.filter(|it| it.in_override == in_override);
    let mut volumes = Vec::from_iter(mounts.map(mount_entry));
    let (mut environment, mut env_files) = (Vec::new(), Vec::new());
    for variable in &service.variables {
        let (id, value) = (variable.id, variable.value);
        match (variable.given, in_override) {
            (Given::File, false) | (Given::Override, true) => {
                environment.push(format!("VAR{id}={value}"));
            }
            (Given::DotEnv, false) => environment.push(format!("VAR{id}=${{KEY{id}:-changeme}}")),
            (Given::EnvFile, false) => {
                env_files.push(json!({"path": format!("v{id}.env"), "required": false}));
            }
            _ => {}
        }
    }
    let ports = service.ports.iter().map(|it| port_entry(it, in_override));
    let ports = Value::from_iter(ports);
    let mut keys = Vec::new();
    if !in_override {
        for upload in &service.uploads {
            let mode = if upload.is_writable { "" } else { ":ro" };
            volumes.push(format!("./{0}:/opt/{0}{mode}", upload.source()));
        }
        let deploy = json!({"update_config": {"monitor": "100ms"}});
        keys.extend([
            ("image", json!(IMAGE).to_string()),
            ("command", json!(["sh", "-c", program(service)]).to_string()),
            ("deploy", deploy.to_string()),
            ("ports", ports.to_string()),
        ]);
    } else if (service.ports.iter()).any(|it| it.private == Some(Given::Override)) {
        keys.push(("ports", format!("!override {ports}")));
    }
    keys.extend([
        ("volumes", json!(volumes).to_string()),
        ("environment", json!(environment).to_string()),
        ("env_file", json!(env_files).to_string()),
    ]);
    keys.retain(|(_, yaml)| yaml != "[]");
    keys
}

/// One of the two files, unless it would be empty.
fn compose_file(application: &Application, in_override: bool) -> Option<String> {
    let (mut services, mut volumes) = (String::new(), Map::new());
    for service in &application.services {
        let keys = keys(service, in_override);
        if !keys.is_empty() {
            services += &format!("  {}:\n", service.name);
        }
        for (key, yaml) in keys {
            services += &format!("    {key}: {yaml}\n");
        }
        for mount in &service.mounts {
            if let (Source::Named(key, name), true) =
                (&mount.source, mount.in_override == in_override)
            {
                let named = |name| json!({"name": format!("{STACK}_{name}")});
                volumes.insert(key.clone(), name.as_ref().map_or(json!({}), named));
            }
        }
    }
    (!services.is_empty()).then(|| format!("services:\n{services}volumes: {}\n", json!(volumes)))
}

impl Project {
    pub(super) fn of(application: &Application) -> Project {
        let mut project = Project::default();
        for (name, in_override) in [(FILE, false), (OVERRIDE, true)] {
            if let Some(text) = compose_file(application, in_override) {
                project.add(name, Git::Tracked, text.trim_end());
            }
        }
        for service in &application.services {
            project.add_settings(service);
        }
        let ignored = project.files.iter().filter(|it| it.1.0 == Git::Ignored);
        let ignored = Vec::from_iter(ignored.map(|(path, _)| format!("/{path}")));
        project.add(".gitignore", Git::Tracked, ignored.join("\n"));
        project
    }

    fn add(&mut self, path: &str, git: Git, line: impl ToString) {
        let (_, text) = (self.files.entry(path.into())).or_insert((git, String::new()));
        *text += &(line.to_string() + "\n");
    }

    fn add_settings(&mut self, service: &Service) {
        for mount in &service.mounts {
            if let Source::Directory(directory) = &mount.source {
                for it in &mount.settings {
                    self.add(&format!("{directory}/{}", it.file()), it.git, it.value);
                }
            }
        }
        for upload in &service.uploads {
            for it in &upload.settings {
                self.add(&upload.path(it), it.git, it.value);
            }
            if upload.form == Form::Submodule {
                self.submodules.push(upload.source());
            }
        }
        for variable in &service.variables {
            let (id, value) = (variable.id, variable.value);
            let (file, line) = match variable.given {
                Given::DotEnv => (".env".into(), format!("KEY{id}={value}")),
                Given::EnvFile => (format!("v{id}.env"), format!("VAR{id}={value}")),
                Given::File | Given::Override => continue,
            };
            self.add(&file, Git::Ignored, line);
        }
        for port in &service.ports {
            if port.private == Some(Given::DotEnv) {
                self.add(".env", Git::Ignored, format!("BIND{}=127.0.0.1", port.id));
            }
        }
    }

    pub(super) fn has_override(&self) -> bool {
        self.files.contains_key(OVERRIDE)
    }

    /// Docker's client does not know optional ones.
    pub(super) fn has_env_file(&self) -> bool {
        self.files[FILE].1.contains("env_file")
    }

    /// The files that Git does not have.
    pub(super) fn secrets(&self) -> Vec<&str> {
        let secrets = self.files.iter().filter(|it| it.1.0 != Git::Tracked);
        secrets.map(|it| it.0.as_str()).collect()
    }

    pub(super) fn compose_files(&self) -> String {
        let texts = [FILE, OVERRIDE].map(|name| Some(self.files.get(name)?.1.as_str()));
        Vec::from_iter(texts.into_iter().flatten()).join("---\n")
    }

    /// Puts the files in place of those of `before`, in `home/laptop` and in the submodules' own repositories in
    /// `home/modules`. Returns the script that commits them.
    pub(super) fn write(&self, before: &Project, home: &Path) -> Result<String> {
        let place = |project: &Project, path: &str| {
            let top = path.split('/').next().unwrap_or_default();
            match project.submodules.iter().any(|it| it == top) {
                true => home.join("modules").join(path),
                false => home.join("laptop").join(path),
            }
        };
        for path in before.files.keys() {
            let path = place(before, path);
            fs::remove_file(&path)?;
            // Git removes empty directories too.
            (path.ancestors().skip(1)).find(|it| fs::remove_dir(it).is_err());
        }
        for (path, (_, text)) in &self.files {
            let path = place(self, path);
            fs::create_dir_all(path.parent().unwrap_or(home))?;
            fs::write(path, text)?;
        }
        let mut script = String::from(
            "commit() { git diff --cached --quiet || git commit -qm change; }\n\
             cd ~/laptop; [ -e .git ] || git init -q\n",
        );
        for gone in (before.submodules.iter()).filter(|it| !self.submodules.contains(it)) {
            writeln!(script, "git rm -qf {gone}")?;
        }
        let secrets = self.secrets().join(" ");
        writeln!(
            script,
            "git add -A; git rm -q --cached --ignore-unmatch .env {secrets}"
        )?;
        for name in &self.submodules {
            let fetch = match before.submodules.contains(name) {
                true => format!("git -C {name} pull -q origin HEAD; git add {name}"),
                false => format!("git submodule -q add ~/modules/{name} {name}"),
            };
            writeln!(
                script,
                "(cd ~/modules/{name}; git init -q; git add -A; commit); {fetch}"
            )?;
        }
        Ok(script + "commit")
    }
}
