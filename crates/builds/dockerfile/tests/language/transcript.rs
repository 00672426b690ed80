//! Plans a Dockerfile against a few made-up images, and writes the plan as text.
//!
//! Lines before the Dockerfile that start with `% ` are build options, or `% show` with the parts to write.

use dockerfile::*;
use serde_json::{Value, json};

fn base(image: &ImageRef) -> Base {
    let config = match image.name.as_str() {
        "app" => {
            json!({"Env": ["PATH=/bin", "V=1"], "Cmd": ["serve"], "User": "web", "WorkingDir": "/srv", "Labels": {"a": "base"}})
        }
        "onbuild" => json!({"OnBuild": ["ARG T=t", "COPY --from=tools /$T /", "RUN <<E\nmake\nE"]}),
        "badbuild" => json!({"OnBuild": ["FROM x"]}),
        _ => json!({}),
    };
    let platform = if image.name == "arm" {
        Platform::parse("aarch64").unwrap()
    } else {
        image.platform.clone()
    };
    Base {
        config: serde_json::from_value(config).unwrap(),
        platform,
        digest: String::new(),
    }
}

/// The options, the parts to show and the Dockerfile.
pub(crate) fn read(mut text: &str) -> (Options, &str, &str) {
    let mut options = Options {
        build_platform: Platform::parse("linux/amd64").unwrap(),
        ..Options::default()
    };
    let mut show = "steps";
    while let Some((line, rest)) = text
        .strip_prefix("% ")
        .and_then(|text| text.split_once('\n'))
    {
        text = rest;
        let (name, value) = line.split_once(' ').unwrap_or((line, ""));
        let pair = value
            .split_once('=')
            .map(|(key, value)| (key.to_owned(), value.to_owned()));
        match name {
            "show" => show = value,
            "arg" => options.build_args.extend(pair),
            "label" => options.labels.extend(pair),
            "context" => options.contexts.extend(pair),
            "target" => options.target = Some(value.into()),
            "platform" => options.target_platform = Some(Platform::parse(value).unwrap()),
            "no-cache" => options.no_cache = true,
            "no-cache-filter" => options.no_cache_stages.extend([value.to_owned()]),
            "no-network" => options.network = Network::None,
            "add-host" => options.extra_host_names.push(value.into()),
            "ignore" => options.ignore = Patterns::new(value.split(' ')).unwrap(),
            "all-stages" => options.all_stages = true,
            other => panic!("no option {other}"),
        }
    }
    (options, show, text)
}

/// Returns the plan, and the images that it requested in each round.
pub(crate) fn solve(file: &[u8], options: &Options) -> Result<(BuildPlan, Vec<Vec<Need>>), Error> {
    let (file, mut bases, mut rounds) = (
        Dockerfile::parse_for(file, options)?,
        Bases::new(),
        Vec::new(),
    );
    loop {
        match plan(&file, options, &bases)? {
            Planned::Ready(plan) => return Ok((*plan, rounds)),
            Planned::Needs(needs) => {
                assert!(!needs.is_empty());
                for need in &needs {
                    assert!(
                        bases
                            .insert(need.image.clone(), base(&need.image))
                            .is_none(),
                        "an image was requested twice"
                    );
                }
                rounds.push(needs);
            }
        }
    }
}

pub(crate) fn planned(text: &str) -> Result<BuildPlan, Error> {
    let (options, _, file) = read(text);
    Ok(solve(file.as_bytes(), &options)?.0)
}

/// Omits empty and default values.
fn brief(value: &Value) -> String {
    let usual = [
        "",
        "null",
        "false",
        "[]",
        "Default",
        "{architecture=amd64 os=linux}",
    ];
    match value {
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(name, value)| (name, brief(value)))
                .filter(|(_, text)| !usual.contains(&text.as_str()));
            let mut fields: Vec<_> = fields
                .map(|(name, text)| format!("{name}={text}"))
                .collect();
            fields.sort();
            format!("{{{}}}", fields.join(" "))
        }
        Value::Array(items) => format!(
            "[{}]",
            items.iter().map(brief).collect::<Vec<_>>().join(", ")
        ),
        Value::String(text) if text.starts_with("PATH=/usr/local/sbin:") => "PATH".into(),
        Value::String(text) if !text.contains(char::is_whitespace) => text.clone(),
        other => other.to_string(),
    }
}

pub(crate) fn transcript(file: &[u8], options: &Options, show: &str) -> String {
    let (plan, rounds) = match solve(file, options) {
        Ok(solved) => solved,
        Err(Error {
            message,
            lines: Some(lines),
        }) => return format!("error at {}-{}: {message}\n", lines.start, lines.end),
        Err(error) => return format!("error: {error}\n"),
    };
    let (mut out, image) = (Vec::new(), &plan.target);
    for part in show.split(' ') {
        match part {
            "steps" | "graph" => {
                for (index, step) in plan.steps.iter().enumerate() {
                    let fresh = if step.no_cache { " no-cache" } else { "" };
                    let reads: String = step
                        .sources()
                        .iter()
                        .map(|from| format!(" + {from:?}"))
                        .collect();
                    out.push(format!(
                        "{index} {} <- {:?}{reads}{fresh}",
                        step.name, step.parent
                    ));
                    if let ("steps", Value::Object(op)) = (part, json!(step.op)) {
                        out.extend(op.values().map(|op| format!("    {}", brief(op))));
                    }
                    if let Op::Run(run) = &step.op {
                        out.extend(
                            run.proxy_env
                                .iter()
                                .map(|entry| format!("    in no key: {entry}")),
                        );
                    }
                }
                out.extend(
                    plan.paths
                        .iter()
                        .map(|(from, paths)| format!("{from:?} sends {paths:?}")),
                );
            }
            "needs" => {
                for (round, needs) in rounds.iter().enumerate() {
                    out.extend(needs.iter().map(|need| {
                        format!(
                            "round {round}: {} on {} {}",
                            need.name,
                            need.image.platform,
                            need.hint.as_deref().unwrap_or_default()
                        )
                    }));
                }
            }
            "image" => out.push(format!(
                "image {} for {} by {:?} of {:?}: {}",
                image.name,
                image.platform,
                image.author,
                image.root,
                brief(&json!(image.config))
            )),
            "history" => out.extend(
                image
                    .history
                    .iter()
                    .map(|entry| format!("history {:?}: {}", entry.step, entry.created_by)),
            ),
            "listed" => out.extend(plan.instructions.iter().map(|it| {
                format!(
                    "{}-{} {:?}: {}",
                    it.lines.start, it.lines.end, it.step, it.text
                )
            })),
            other => assert_eq!(other, "warnings"),
        }
    }
    out.extend(
        plan.source_date_epoch
            .map(|seconds| format!("epoch {seconds}")),
    );
    out.extend(
        plan.unconsumed_args
            .iter()
            .map(|name| format!("unconsumed {name}")),
    );
    out.extend(plan.remarks.iter().cloned());
    out.extend(plan.warnings.iter().map(Warning::short));
    out.extend(plan.violation.map(|error| format!("error: {error}")));
    out.iter()
        .flat_map(|line| [line.trim_end(), "\n"])
        .collect()
}
