//! Checks that the manual's table lists every key, and states correctly what happens to each example.

use compose::containers::{self, Found, UpOptions};
use compose::*;

const MANUAL: &str = include_str!("../../../../../docs/reference/compose-keys.md");
/// The base file that the examples are merged over.
const BASE: &str = "
services:
  web: {image: web}
  db: {image: db, user: db, volumes: ['one:/one'], secrets: [one], configs: [one], networks: [one]}
networks: {one: }
volumes: {one: }
secrets: {one: {file: a.env}}
configs: {one: {file: a.env}}
models: {one: {model: m}}
";

/// Converts a project to its requests.
type Convert = fn(&Project, &Texts, &mut Vec<Warning>) -> Result<String, Error>;

fn convert_to_containers(
    project: &Project,
    files: &Texts,
    warnings: &mut Vec<Warning>,
) -> Result<String, Error> {
    let templates = containers::templates(project, files, warnings)?;
    let plan = containers::plan(
        project,
        &templates,
        &Found::default(),
        &UpOptions::default(),
    )?;
    let mut text = format!("{:?}{:?}", plan.networks, plan.volumes);
    text.extend(plan.steps.into_values().flatten().map(|it| it.name));
    warnings.extend(plan.warnings);
    for mut template in templates.into_values() {
        // These change with any key.
        template
            .request
            .config
            .labels
            .retain(|key, _| !key.ends_with("hash") && !key.contains(".fields."));
        text += &format!("{:?}", template.request);
        text.extend(
            template
                .files
                .iter()
                .map(|it| format!("{}{:?}", it.target, it.content)),
        );
    }
    Ok(text)
}

fn convert_to_stack(
    project: &Project,
    files: &Texts,
    warnings: &mut Vec<Warning>,
) -> Result<String, Error> {
    stack::unprotected(project, warnings);
    Ok(super::scenarios::render_stack(&stack::convert(
        project, files, warnings,
    )?))
}

fn support_level(example: &str, is_stack: bool) -> &'static str {
    let convert: Convert = if is_stack {
        convert_to_stack
    } else {
        convert_to_containers
    };
    let run = |over: &str| {
        let files = [
            ("base", BASE),
            ("over", over),
            ("a.env", "A=1"),
            ("more.yaml", "services: {more: {image: more}}"),
        ];
        let files: Texts = files
            .iter()
            .map(|(name, text)| (format!("/app/{name}"), (*text).into()))
            .collect();
        let options = Options {
            working_directory: "/app".into(),
            files: vec!["base".into(), "over".into()],
            environment: Texts::from([("A".into(), "a".into())]),
            name: is_stack.then(|| "st".into()),
            is_stack,
            ..Options::default()
        };
        let Loaded {
            project,
            mut warnings,
        } = load(&options, &files).expect(over);
        super::properties::assert_prints_and_loads(&project);
        convert(&project, &files, &mut warnings).map(|text| (text, warnings))
    };
    match run(example) {
        // The external object is looked up, and this host has none.
        Err(why) if example.contains("external") && why.to_string().contains("found") => "yes",
        Err(_) => "refused",
        Ok((_, warnings)) if !warnings.is_empty() => "warning",
        outcome if outcome == run("{}") => "-",
        Ok(_) => "yes",
    }
}

fn section(title: &str) -> &'static str {
    let mut sections = MANUAL.split("\n### ");
    sections
        .find(|it| it.lines().next() == Some(title))
        .expect(title)
}

#[test]
fn the_build_table_lists_every_key() {
    for key in Build::KEYS {
        assert!(
            section("`build`").contains(&format!("`{key}`")),
            "no row for {key}"
        );
    }
}

#[test]
fn the_reference_tables_match_the_behavior() {
    let service_keys = [Service::KEYS, Service::WORKED_IN].concat();
    let mut wrong = Vec::new();
    for (title, keys, frame) in [
        ("The top level", Project::KEYS, "{@}"),
        ("A service", &service_keys[..], "services: {web: {@}}"),
        ("`deploy`", Deploy::KEYS, "services: {web: {deploy: {@}}}"),
        (
            "A service on a network",
            Attachment::KEYS,
            "services: {db: {networks: {one: {@}}}}",
        ),
        ("A network", Network::KEYS, "networks: {one: {@}}"),
        ("A volume", Volume::KEYS, "volumes: {one: {@}}"),
        (
            "A config or a secret",
            SecretOrConfig::KEYS,
            "configs: {one: {@}}",
        ),
    ] {
        let mut missing = keys.to_vec();
        for row in section(title).lines().filter(|it| it.starts_with("| `")) {
            let cells: Vec<&str> = row
                .split('|')
                .map(|it| it.trim_matches([' ', '`']))
                .collect();
            for example in cells[1].split("`, `") {
                missing.retain(|key| !example.starts_with(&format!("{key}:")));
                let actual = [false, true]
                    .map(|is_stack| support_level(&frame.replace('@', example), is_stack));
                if actual != cells[2..4] || (actual != ["yes"; 2] && cells[4].is_empty()) {
                    wrong.push(format!(
                        "{example} is {actual:?}, and needs a reason unless both are yes"
                    ));
                }
            }
        }
        wrong.extend(missing.iter().map(|key| format!("no example for {key}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
