//! Turns a parsed file into a plan: finds the needed stages, then plans each of them in file order.

mod copy;
mod globals;
mod mount;
mod outline;
mod run;
mod settings;
mod stage;
mod style;

use std::collections::BTreeMap;

use crate::budget::Budget;
use crate::checks::{Checks, Settings};
use crate::expand::{Expander, Variables};
use crate::redact::without_credentials;
use crate::syntax::{Body, check_frontend};
use crate::{Bases, BuildPlan, Dockerfile, Error, Input, Listed, Options, Planned, Platform};
use outline::Outline;

/// State shared by all stages.
struct Build<'a> {
    file: &'a Dockerfile,
    options: &'a Options,
    bases: &'a Bases,
    checks: Checks,
    budget: Budget,
}

impl Build<'_> {
    fn expander<'a>(&'a self, variables: &'a Variables) -> Expander<'a> {
        Expander {
            variables,
            budget: &self.budget,
            escape: self.file.escape,
        }
    }

    fn platform(&self) -> &Platform {
        self.options
            .target_platform
            .as_ref()
            .unwrap_or(&self.options.build_platform)
    }

    /// Returns a build argument that takes effect without an ARG.
    fn special(&self, name: &str) -> Option<&str> {
        self.options
            .build_args
            .get(name)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }
}

/// Plans a build. Call it again with more `bases` until it needs none.
pub fn plan(file: &Dockerfile, options: &Options, bases: &Bases) -> Result<Planned, Error> {
    let check = options
        .build_args
        .get("BUILDKIT_DOCKERFILE_CHECK")
        .or(file.check.as_ref());
    let settings = Settings::parse(check.map_or("", String::as_str)).map_err(Error::new)?;
    let build = &Build {
        file,
        options,
        bases,
        checks: Checks::new(settings),
        budget: Budget::default(),
    };
    check_frontend(build.special("BUILDKIT_SYNTAX").or(file.syntax.as_deref()))?;
    let mut outline = Outline::new(build)?;
    let needs = outline.reach()?;
    if !needs.is_empty() {
        return Ok(Planned::Needs(needs));
    }
    style::check(file, &build.checks);

    let global = file
        .instructions
        .iter()
        .take_while(|it| matches!(it.body, Body::Arg(_)));
    let mut plan = BuildPlan {
        instructions: global
            .map(|it| Listed {
                text: without_credentials(&it.text),
                lines: it.lines,
                step: None,
                root: Input::Scratch,
            })
            .collect(),
        source_date_epoch: globals::epoch(build, &outline.globals)?,
        unconsumed_args: globals::unconsumed(&outline),
        remarks: outline.unknown_stages(&build.options.no_cache_stages),
        ..BuildPlan::default()
    };
    let mut done = BTreeMap::new();
    for (index, stage) in outline
        .stages
        .iter()
        .enumerate()
        .filter(|(_, stage)| stage.needed)
    {
        let state = stage::plan(&outline, stage, &done, &mut plan)?;
        done.insert(index, state);
    }
    plan.target = done.remove(&outline.target).unwrap_or_default().image;
    plan.target.config.labels.extend(options.labels.clone());
    if let Some(platform) = &options.target_platform {
        plan.target.platform = platform.clone();
    }
    for paths in plan.paths.values_mut().filter(|paths| paths.contains(".")) {
        paths.retain(|path| path == ".");
    }
    (plan.warnings, plan.violation) = build.checks.finish();
    Ok(Planned::Ready(Box::new(plan)))
}
