//! Plans one stage: its base, its steps and its history.

use std::collections::BTreeMap;

use super::Build;
use super::outline::{Origin, Outline, Section, full_name};
use crate::checks::Rule;
use crate::expand::{Mode, Variables};
use crate::redact::without_credentials;
use crate::report::did_you_mean;
use crate::syntax::Instruction;
use crate::{
    BuildPlan, CopyFiles, Error, History, ImageRef, Input, Listed, Op, Source, Stage, Step, path,
};

const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// What `FROM stage` inherits.
#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) image: Stage,
    /// ENV and ARG together.
    pub(super) variables: Variables,
    /// The names of the ARGs, in their order.
    pub(super) args: Vec<String>,
    pub(super) workdir_set: bool,
}

/// A stage that is being planned.
pub(super) struct Planner<'a> {
    pub(super) build: &'a Build<'a>,
    pub(super) outline: &'a Outline<'a>,
    pub(super) section: &'a Section<'a>,
    /// The current instruction.
    pub(super) at: &'a Instruction,
    pub(super) state: State,
    /// The last CMD, ENTRYPOINT and HEALTHCHECK.
    pub(super) singles: BTreeMap<String, &'a Instruction>,
    done: &'a BTreeMap<usize, State>,
    plan: &'a mut BuildPlan,
    /// The steps that count in `[2/4]`; `None` for an image that an earlier stage has already shown.
    counted: Vec<Option<usize>>,
}

pub(super) fn plan(
    outline: &Outline,
    section: &Section,
    done: &BTreeMap<usize, State>,
    plan: &mut BuildPlan,
) -> Result<State, Error> {
    let mut planner = Planner {
        build: outline.build,
        outline,
        section,
        at: section.from,
        state: State::default(),
        singles: BTreeMap::new(),
        done,
        plan,
        counted: Vec::new(),
    };
    for at in [section.from].into_iter().chain(section.instructions()) {
        planner.at = at;
        let counted = planner.counted.len();
        let created_by = planner.apply().map_err(|why| at.lines.error(why))?;
        let image = &mut planner.state.image;
        let step = match image.root {
            Input::Step(step) if planner.counted.len() > counted => Some(step),
            _ => None,
        };
        image.history.extend(created_by.map(|text| History {
            created_by: without_credentials(&text),
            step,
        }));
        planner.plan.instructions.push(Listed {
            text: without_credentials(&at.text),
            lines: at.lines,
            step,
            root: image.root.clone(),
        });
    }
    planner.number_steps();
    Ok(planner.state)
}

impl Planner<'_> {
    /// Applies FROM. It has a history entry only if its base is a context, which becomes a layer.
    pub(super) fn begin(&mut self) -> Result<Option<String>, String> {
        let mut history = None;
        self.state.image.platform = self.section.platform.clone();
        match &self.section.origin {
            Origin::Scratch => {}
            Origin::Stage(index) => self.state = self.done.get(index).cloned().unwrap_or_default(),
            Origin::Image(image) => self.begin_with(image)?,
            Origin::Files(name) => {
                let from = Input::Named(name.clone());
                self.want(&from, "/");
                let sources = vec![Source::Path {
                    path: "/".into(),
                    unpack: false,
                }];
                self.step(
                    format!("FROM {name}"),
                    Op::Copy(CopyFiles {
                        from,
                        sources,
                        dest: "/".into(),
                        ..CopyFiles::default()
                    }),
                )?;
                history = Some(format!("COPY --from={name} / / # buildkit"));
            }
        }
        let State {
            image, variables, ..
        } = &mut self.state;
        image.name.clone_from(&self.section.name);
        let config = &mut image.config;
        config.on_build.clear();
        if !config.env.iter().any(|entry| entry.starts_with("PATH=")) {
            config.env.push(DEFAULT_PATH.into());
        }
        for entry in &config.env {
            let (name, value) = entry.split_once('=').unwrap_or((entry, ""));
            variables.insert(name.into(), Some(value.into()));
        }
        self.build.budget.spend_on(
            image
                .history
                .iter()
                .map(|entry| &entry.created_by)
                .chain(variables.keys()),
        )?;
        self.build
            .budget
            .spend(serde_json::to_vec(config).map_or(0, |bytes| bytes.len()))?;
        Ok(history)
    }

    fn begin_with(&mut self, image: &ImageRef) -> Result<(), String> {
        let new = self.plan.steps.len();
        let step = self.image_step(image)?;
        self.counted.push((step == new).then_some(step));
        let base = self.build.bases.get(image).cloned().unwrap_or_default();
        let (is, wanted) = (base.platform, &image.platform);
        if !is.architecture.is_empty() {
            if (&is.os, &is.architecture) != (&wanted.os, &wanted.architecture) {
                self.warn(Rule::InvalidBaseImagePlatform, format!("Base image {} was pulled with platform \"{is}\", expected \"{wanted}\" for current build", image.name));
            }
            self.state.image.platform = is;
        }
        self.state.image.config = base.config;
        self.state.image.base = Some(image.clone());
        self.state.image.root = Input::Step(step);
        Ok(())
    }

    /// Returns an image's step. Each image has one, however often it is referenced.
    fn image_step(&mut self, image: &ImageRef) -> Result<usize, String> {
        let op = Op::Image(image.clone());
        self.build.budget.spend(self.plan.steps.len())?;
        if let Some(step) = self.plan.steps.iter().position(|step| step.op == op) {
            return Ok(step);
        }
        let mut name = format!("FROM {}", full_name(&image.name)?);
        if let Some(base) = self.build.bases.get(image)
            && !base.digest.is_empty()
            && !name.contains('@')
        {
            name.extend(["@", &base.digest]);
        }
        self.plan.steps.push(Step {
            name,
            lines: self.at.lines,
            parent: Input::Scratch,
            no_cache: false,
            op,
        });
        Ok(self.plan.steps.len() - 1)
    }

    /// Adds a layer.
    pub(super) fn step(&mut self, name: String, op: Op) -> Result<(), String> {
        let platform = self.section.platform.to_string();
        self.build.budget.spend_on([
            &self.section.name,
            &platform,
            &self.state.image.config.user,
        ])?;
        let (index, options) = (self.plan.steps.len(), self.build.options);
        let no_cache = options.no_cache
            || options
                .no_cache_stages
                .iter()
                .any(|name| name.eq_ignore_ascii_case(&self.section.name));
        let parent = std::mem::replace(&mut self.state.image.root, Input::Step(index));
        self.plan.steps.push(Step {
            name: without_credentials(&name),
            lines: self.at.lines,
            parent,
            no_cache,
            op,
        });
        self.counted.push(Some(index));
        Ok(())
    }

    fn number_steps(&mut self) {
        let reads = |at: &Instruction| at.flags.get("from").or(at.flags.get("mount")).is_some();
        let alone = self.outline.stages.len() == 1 && !self.section.instructions().any(reads);
        let stage = if alone {
            String::new()
        } else {
            format!("{} ", self.section.name)
        };
        let total = self.counted.len().to_string();
        for (number, step) in (1..).zip(&self.counted) {
            if let Some(step) = step {
                self.plan.steps[*step].name.insert_str(
                    0,
                    &format!("[{stage}{number:width$}/{total}] ", width = total.len()),
                );
            }
        }
    }

    /// Resolves the input that `from=` names.
    pub(super) fn input(&mut self, name: &str) -> Result<Input, String> {
        Ok(match self.outline.source(name)? {
            Origin::Scratch => Input::Scratch,
            Origin::Stage(index) => self
                .done
                .get(&index)
                .map(|state| state.image.root.clone())
                .unwrap_or_default(),
            Origin::Image(image) => Input::Step(self.image_step(&image)?),
            Origin::Files(name) => Input::Named(name),
        })
    }

    /// Records that a path is read, if it belongs to a context.
    pub(super) fn want(&mut self, from: &Input, absolute: &str) {
        if matches!(from, Input::Context | Input::Named(_)) {
            self.plan
                .paths
                .entry(from.clone())
                .or_default()
                .insert(path::clean(&format!(".{absolute}")));
        }
    }

    /// Resolves a path against the working directory.
    pub(super) fn absolute(&self, text: &str) -> Result<String, String> {
        let directory = &self.state.image.config.working_dir;
        self.build.budget.spend(directory.len())?;
        Ok(path::absolute(directory, text))
    }

    pub(super) fn warn(&self, rule: Rule, message: String) {
        self.build.checks.warn(rule, self.at, message);
    }

    pub(super) fn word(&self, text: &str) -> Result<String, String> {
        self.expand(text, Mode::Word)
    }

    pub(super) fn expand(&self, text: &str, mode: Mode) -> Result<String, String> {
        let variables = &self.state.variables;
        let (text, undeclared) = self.build.expander(variables).expand(text, mode)?;
        for name in undeclared {
            self.build.budget.spend_on(variables.keys())?;
            self.warn(
                Rule::UndefinedVar,
                format!(
                    "Usage of undefined variable '${name}'{}",
                    did_you_mean(&name, "$", variables.keys())
                ),
            );
        }
        Ok(text)
    }

    /// The instruction's name in progress output.
    pub(super) fn title(&self, variables: &Variables, mode: Mode) -> String {
        let (keyword, rest) = self.at.text.split_at(self.at.keyword().len());
        let rest = self
            .build
            .expander(variables)
            .expand(rest, mode)
            .map_or_else(|_| rest.into(), |(text, _)| text);
        format!(
            "{}{}{rest}",
            if self.at.triggered { "ONBUILD " } else { "" },
            keyword.to_uppercase()
        )
    }
}
