//! The stages of a file, what their names refer to, and which of them the target needs.

use std::collections::{BTreeMap, BTreeSet};

use notation::reference::{DEFAULT_TAG, Parts};

use super::{Build, globals, mount};
use crate::checks::Rule;
use crate::expand::{Mode, Variables};
use crate::report::did_you_mean;
use crate::syntax::{Body, Header, Instruction, trigger};
use crate::{Error, ImageRef, Lines, Need, Platform};

/// What a name after FROM or `from=` refers to.
#[derive(Clone)]
pub(super) enum Origin {
    Scratch,
    Stage(usize),
    Image(ImageRef),
    /// A named context of files.
    Files(String),
}

pub(super) struct Section<'a> {
    pub(super) from: &'a Instruction,
    /// The stage's name in lower case, or `stage-N`.
    pub(super) name: String,
    pub(super) origin: Origin,
    pub(super) platform: Platform,
    pub(super) needed: bool,
    triggers: Vec<Instruction>,
    own: &'a [Instruction],
    /// The stages that it reads, with the lines that reference them.
    uses: Vec<(usize, Lines)>,
}

impl Section<'_> {
    pub(super) fn instructions(&self) -> impl Iterator<Item = &Instruction> {
        self.triggers.iter().chain(self.own)
    }
}

pub(super) struct Outline<'a> {
    pub(super) build: &'a Build<'a>,
    pub(super) globals: Variables,
    pub(super) stages: Vec<Section<'a>>,
    pub(super) target: usize,
    names: BTreeMap<String, usize>,
}

/// Returns the image name with its registry and tag.
pub(super) fn full_name(name: &str) -> Result<String, String> {
    let Parts {
        domain,
        path,
        tag,
        digest,
    } = Parts::parse(name).map_err(|why| format!("failed to parse stage name {name:?}: {why}"))?;
    Ok(match (tag, digest) {
        (Some(tag), Some(digest)) => format!("{domain}/{path}:{tag}@{digest}"),
        (None, Some(digest)) => format!("{domain}/{path}@{digest}"),
        (tag, None) => format!("{domain}/{path}:{}", tag.as_deref().unwrap_or(DEFAULT_TAG)),
    })
}

fn image(name: &str, platform: &Platform) -> Origin {
    match name {
        "scratch" => Origin::Scratch,
        name => Origin::Image(ImageRef {
            name: name.into(),
            platform: platform.clone(),
        }),
    }
}

fn alias(header: &Header) -> Option<String> {
    header.alias.as_ref().map(|(_, name)| name.to_lowercase())
}

impl<'a> Outline<'a> {
    pub(super) fn new(build: &'a Build<'a>) -> Result<Self, Error> {
        let chunks = build
            .file
            .instructions
            .chunk_by(|_, next| !matches!(next.body, Body::From(_)));
        let written: Vec<_> = chunks
            .filter_map(|chunk| match chunk {
                [
                    from @ Instruction {
                        body: Body::From(header),
                        ..
                    },
                    own @ ..,
                ] => Some((from, header, own)),
                _ => None,
            })
            .collect();
        let wanted = build
            .options
            .target
            .as_deref()
            .filter(|name| !name.is_empty());
        let last = written.last().and_then(|(_, header, _)| alias(header));
        let target = wanted.or(last.as_deref()).unwrap_or("default");
        let globals = globals::variables(build, target, &build.options.build_args)?;
        let defaults = globals::variables(build, target, &BTreeMap::new());
        let mut outline = Self {
            build,
            globals,
            stages: Vec::new(),
            target: written.len().saturating_sub(1),
            names: BTreeMap::new(),
        };
        for (from, header, own) in written {
            outline
                .add(from, header, own)
                .map_err(|why| from.lines.error(why))?;
            if header.image.contains('$')
                && let Ok(defaults) = &defaults
                && let Ok((name, _)) = build.expander(defaults).expand(&header.image, Mode::Word)
                && full_name(&name).is_err()
            {
                build.checks.warn(
                    Rule::InvalidDefaultArgInFrom,
                    from,
                    format!(
                        "Default value for ARG {} results in empty or invalid base image name",
                        header.image
                    ),
                );
            }
        }
        if let Some(name) = wanted {
            let missing = || {
                Error::new(format!(
                    "target stage {name:?} could not be found{}",
                    did_you_mean(name, "", outline.names.keys())
                ))
            };
            outline.target = *outline
                .names
                .get(&name.to_lowercase())
                .ok_or_else(missing)?;
        }
        Ok(outline)
    }

    /// Returns a warning for each `--no-cache-filter` name that matches no stage.
    pub(super) fn unknown_stages(&self, names: &BTreeSet<String>) -> Vec<String> {
        let all = || self.stages.iter().map(|stage| &stage.name);
        let unknown = names
            .iter()
            .filter(|name| !all().any(|it| it.eq_ignore_ascii_case(name)));
        let remark = |name: &String| {
            format!(
                "--no-cache-filter: there is no stage {name:?}{}",
                did_you_mean(name, "", all())
            )
        };
        unknown.map(remark).collect()
    }

    fn add(
        &mut self,
        from: &'a Instruction,
        header: &Header,
        own: &'a [Instruction],
    ) -> Result<(), String> {
        let (index, alias) = (self.stages.len(), alias(header));
        let base = self.expand(from, &header.image)?;
        if base.is_empty() {
            return Err(format!(
                "base name ({}) should not be blank: declare the ARG before the first FROM, and give it a value",
                header.image
            ));
        }
        let name = alias.clone().unwrap_or_else(|| format!("stage-{index}"));
        let platform = self.platform(from, &name)?;
        let (origin, own) = match alias
            .as_ref()
            .and_then(|name| self.context(name, &platform))
        {
            Some(instead) => (instead, &[][..]),
            None => (self.resolve(&base, &platform), own),
        };
        let platform = match origin {
            Origin::Stage(below) => self.stages[below].platform.clone(),
            _ => platform,
        };
        self.names.extend(alias.map(|name| (name, index)));
        self.stages.push(Section {
            from,
            name,
            origin,
            platform,
            needed: false,
            triggers: Vec::new(),
            own,
            uses: Vec::new(),
        });
        Ok(())
    }

    fn expand(&self, from: &Instruction, text: &str) -> Result<String, String> {
        let (text, undeclared) = self
            .build
            .expander(&self.globals)
            .expand(text, Mode::Word)?;
        for name in undeclared {
            self.build.budget.spend_on(self.globals.keys())?;
            let hint = did_you_mean(&name, "", self.globals.keys());
            self.build.checks.warn(
                Rule::UndefinedArgInFrom,
                from,
                format!("FROM argument '{name}' is not declared{hint}"),
            );
        }
        Ok(text)
    }

    fn platform(&self, from: &Instruction, stage: &str) -> Result<Platform, String> {
        let Some(written) = from.flags.get("platform") else {
            return Ok(self.build.platform().clone());
        };
        let platform = match self.expand(from, written)?.as_str() {
            "" => return Err(format!("empty platform value from expression {written}")),
            "linux" => self.build.options.build_platform.clone(),
            text => Platform::parse(text)?,
        };
        if matches!(written, "$TARGETPLATFORM" | "${TARGETPLATFORM}") {
            self.build.checks.warn(Rule::RedundantTargetPlatform, from, format!("Setting platform to predefined {written} in FROM is redundant as this is the default behavior"));
        } else if !written.contains('$')
            && !stage.contains(&platform.os)
            && !stage.contains(&platform.architecture)
        {
            self.build.checks.warn(
                Rule::FromPlatformFlagConstDisallowed,
                from,
                format!("FROM --platform flag should not use constant value {written:?}"),
            );
        }
        Ok(platform)
    }

    /// Returns the named context that overrides `name`, in any spelling.
    fn context(&self, name: &str, platform: &Platform) -> Option<Origin> {
        let contexts = &self.build.options.contexts;
        if contexts.is_empty() || matches!(name, "scratch" | "context") {
            return None;
        }
        let full = full_name(name);
        let (key, value) = contexts
            .get_key_value(&format!("{name}::{platform}"))
            .or_else(|| contexts.iter().find(|(key, _)| full_name(key) == full))?;
        Some(
            value
                .strip_prefix("docker-image://")
                .map_or_else(|| Origin::Files(key.clone()), |name| image(name, platform)),
        )
    }

    fn resolve(&self, name: &str, platform: &Platform) -> Origin {
        let stage = self
            .names
            .get(&name.to_lowercase())
            .copied()
            .map(Origin::Stage);
        self.context(name, platform)
            .or(stage)
            .unwrap_or_else(|| image(name, platform))
    }

    /// Resolves the value of `--from` or of a mount's `from`.
    pub(super) fn source(&self, name: &str) -> Result<Origin, String> {
        if name.contains('$') {
            return Err("variable expansion is not supported for --from, define a new stage with FROM using ARG from global scope as a workaround".into());
        }
        match name.parse() {
            Ok(index) if index < self.stages.len() => Ok(Origin::Stage(index)),
            Ok(index) => Err(format!(
                "invalid stage index {index}: stages are counted from 0"
            )),
            Err(_) => Ok(self.resolve(name, self.build.platform())),
        }
    }

    fn triggers(&self, stage: &Section) -> Result<Vec<Instruction>, Error> {
        let texts = match &stage.origin {
            Origin::Image(image) => self
                .build
                .bases
                .get(image)
                .map(|base| base.config.on_build.clone())
                .unwrap_or_default(),
            Origin::Stage(below) => self.stages[*below]
                .own
                .iter()
                .filter_map(|at| match &at.body {
                    Body::Onbuild(line) => Some(at.with_heredocs(line)),
                    _ => None,
                })
                .collect(),
            Origin::Scratch | Origin::Files(_) => Vec::new(),
        };
        let lines = stage.from.lines;
        // Each word becomes a separate string.
        let size = texts
            .iter()
            .map(|text| size_of::<Instruction>() + text.len() * size_of::<String>())
            .sum();
        self.build
            .budget
            .spend(size)
            .map_err(|why| lines.error(why))?;
        texts.iter().map(|text| trigger(text, lines)).collect()
    }

    /// Returns everything that a stage reads, with the lines that reference it.
    fn origins(&self, stage: &Section) -> Result<Vec<(Origin, Lines)>, Error> {
        let mut all = vec![(stage.origin.clone(), stage.from.lines)];
        for at in stage.instructions() {
            let mounted = at.flags.all("mount").filter_map(mount::origin);
            for name in mounted.chain(at.flags.get("from").map(str::to_owned)) {
                all.push((
                    self.source(&name).map_err(|why| at.lines.error(why))?,
                    at.lines,
                ));
            }
        }
        Ok(all)
    }

    /// Marks the needed stages. Returns their images that are still unknown, whose ONBUILD triggers may need more.
    pub(super) fn reach(&mut self) -> Result<Vec<Need>, Error> {
        let mut open = if self.build.options.all_stages {
            (0..self.stages.len()).collect()
        } else {
            vec![self.target]
        };
        let mut unknown = BTreeMap::<ImageRef, Lines>::new();
        while let Some(index) = open.pop() {
            if std::mem::replace(&mut self.stages[index].needed, true) {
                continue;
            }
            self.stages[index].triggers = self.triggers(&self.stages[index])?;
            for (origin, lines) in self.origins(&self.stages[index])? {
                match origin {
                    Origin::Stage(other) => {
                        self.stages[index].uses.push((other, lines));
                        open.push(other);
                    }
                    Origin::Image(image) if !self.build.bases.contains_key(&image) => {
                        unknown
                            .entry(image)
                            .and_modify(|first| *first = lines.min(*first))
                            .or_insert(lines);
                    }
                    _ => {}
                }
            }
        }
        self.check_order()?;
        unknown
            .into_iter()
            .map(|(image, lines)| self.need(image, lines).map_err(|why| lines.error(why)))
            .collect()
    }

    fn need(&self, image: ImageRef, lines: Lines) -> Result<Need, String> {
        self.build.budget.spend_on(self.names.keys())?;
        let hint = did_you_mean(&image.name, "", self.names.keys())
            .trim()
            .to_owned();
        let name = format!("[internal] load metadata for {}", full_name(&image.name)?);
        Ok(Need {
            image,
            name,
            lines,
            hint: Some(hint).filter(|hint| !hint.is_empty()),
        })
    }

    /// Checks that each stage reads only earlier stages, which also rules out cycles.
    fn check_order(&self) -> Result<(), Error> {
        for (index, stage) in self.stages.iter().enumerate() {
            let Some(&(later, lines)) = stage.uses.iter().find(|(other, _)| *other >= index) else {
                continue;
            };
            let (mut open, mut seen) = (vec![later], BTreeSet::new());
            while let Some(next) = open.pop() {
                if seen.insert(next) {
                    open.extend(self.stages[next].uses.iter().map(|(other, _)| other));
                }
            }
            return Err(lines.error(if seen.contains(&index) {
                format!("circular dependency detected on stage: {}", stage.name)
            } else {
                format!(
                    "cannot copy from stage {:?}, it needs to be defined before current stage {:?}",
                    self.stages[later].name, stage.name
                )
            }));
        }
        Ok(())
    }
}
