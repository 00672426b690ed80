//! Snapshot tests. In `scenarios/*.txt`, `=== TITLE` starts a case, `--- PATH` a file (relative to `/app`), and
//! `--- $ VERB NAME=VALUE...` that command's expected output. `STARLING_BLESS=1` writes the actual output for review.

use api_types::service::Service;
use compose::stack::{self, Action, Found};
use compose::{Error, Loaded, Options, Texts};
use serde_json::{Value, json};

#[derive(Default)]
struct Case {
    files: Texts,
    /// The state left by earlier deploys.
    cluster: Found,
}

/// A line for each value at that depth.
fn lines(path: &str, value: &Value, depth: usize) -> String {
    match value.as_object().filter(|it| depth > 0 && !it.is_empty()) {
        Some(all) => all
            .iter()
            .map(|(key, it)| {
                lines(
                    format!("{path}.{key}").trim_start_matches('.'),
                    it,
                    depth - 1,
                )
            })
            .collect(),
        None if value.is_null()
            || *value == json!({"default": null})
            || path == "networks.default.name" =>
        {
            String::new()
        }
        None => format!("{path}: {value}\n"),
    }
}

impl Case {
    fn run(&mut self, command: &str) -> Result<String, Error> {
        let mut options = Options {
            working_directory: "/app".into(),
            ..Options::default()
        };
        for (name, value) in command.split(' ').filter_map(|it| it.split_once('=')) {
            let value = value.replace("%20", " ");
            match name {
                "cd" => options.working_directory = value,
                "name" => options.name = Some(value),
                "file" => options.files.push(value),
                "env-file" => options.env_files.push(value),
                "profile" => options.profiles.push(value),
                "service" => options.services.push(value),
                _ => drop(options.environment.insert(name.into(), value)),
            }
        }
        let verb = command.split(' ').next().unwrap();
        if verb == "raw" {
            options.no_interpolation = true;
            let (document, _) = compose::merged(&options, &self.files)?;
            return Ok(document.to_yaml() + &lines("", &json!(document.variables()?), 1));
        }
        if verb != "config" {
            (options.is_stack, options.name) = (true, Some("st".into()));
        }
        let Loaded {
            project,
            mut warnings,
        } = compose::load(&options, &self.files)?;
        let text = match verb {
            "config" => {
                super::properties::assert_prints_and_loads(&project);
                lines("", &project.document().to_json(), 3)
            }
            "show" => {
                stack::convert(&project, &self.files, &mut Vec::new())?;
                let printed = project.document().for_stacks();
                let files = Texts::from([("/app/compose.yaml".into(), printed.to_yaml())]);
                (options.files, options.env_files) = Default::default();
                assert_eq!(
                    compose::load(&options, &files)?.project.services,
                    project.services
                );
                lines("", &printed.to_json(), 3)
            }
            "stack" => {
                stack::unprotected(&project, &mut warnings);
                render_stack(&stack::convert(&project, &self.files, &mut warnings)?)
            }
            _ => self.deploy(
                &stack::convert(&project, &self.files, &mut warnings)?,
                verb == "prune",
            )?,
        };
        Ok(warnings
            .iter()
            .map(|it| format!("warning: {it}\n"))
            .chain([text])
            .collect())
    }

    fn deploy(&mut self, stack: &stack::Stack, prunes: bool) -> Result<String, Error> {
        let plan = stack::plan(stack, &self.cluster, prunes)?;
        let mut text = Vec::from_iter(plan.orphans.iter().map(|it| format!("{it}: an orphan\n")));
        text.extend(plan.warnings.iter().map(|it| format!("warning: {it}\n")));
        for stack::Step { action, spec, .. } in plan.steps {
            match action {
                Action::Update(all) => {
                    text.extend(all.iter().map(|it| {
                        format!("{}: {}: {} -> {}\n", spec.name, it.path, it.old, it.new)
                    }))
                }
                other => text.push(format!("{}: {other:?}\n", spec.name)),
            }
            self.cluster.services.retain(|it| it.spec.name != spec.name);
            self.cluster.services.push(Service {
                spec,
                ..Service::default()
            });
        }
        Ok(text.concat())
    }
}

/// The complete desired state of a stack.
pub(crate) fn render_stack(stack: &stack::Stack) -> String {
    let networks = stack.networks.iter().map(|it| {
        format!(
            "network, external {}: {}\n",
            it.is_external,
            json!(it.request)
        )
    });
    let secrets_and_configs = stack
        .secrets_and_configs
        .iter()
        .map(|it| format!("{}: {}\n", it.kind.name(), json!(it.spec)));
    let services = stack
        .services
        .iter()
        .map(|it| lines(&it.name, &json!(it), 3));
    networks
        .chain(secrets_and_configs)
        .chain(services)
        .collect()
}

fn check(name: &str) {
    let path = format!(
        "{}/tests/language/scenarios/{name}.txt",
        env!("CARGO_MANIFEST_DIR")
    );
    let expected = std::fs::read_to_string(&path).unwrap();
    let (mut case, mut file, mut actual) = (Case::default(), None, String::new());
    for line in expected.split_inclusive('\n') {
        let mut output = String::new();
        if line.starts_with("=== ") {
            case = Case::default();
        } else if let Some(command) = line.strip_prefix("--- $ ") {
            file = None;
            output = case
                .run(command.trim())
                .unwrap_or_else(|why| format!("error: {why}\n"));
        } else if let Some(name) = line.strip_prefix("--- ") {
            file = Some(
                std::path::Path::new("/app")
                    .join(name.trim())
                    .display()
                    .to_string(),
            );
        } else if let Some(file) = &file {
            *case.files.entry(file.clone()).or_default() += line;
        } else {
            continue;
        }
        actual.extend([line, &output]);
    }
    if std::env::var_os("STARLING_BLESS").is_some() {
        return std::fs::write(path, actual).unwrap();
    }
    for (number, (actual, expected)) in (1..).zip(actual.lines().zip(expected.lines())) {
        assert_eq!(actual, expected, "{path}:{number}");
    }
    assert_eq!(actual, expected);
}

#[test]
fn files() {
    check("files");
}

#[test]
fn errors() {
    check("errors");
}

#[test]
fn stacks() {
    check("stacks");
}

#[test]
fn stacks_written_for_docker() {
    check("docker-stacks");
}
