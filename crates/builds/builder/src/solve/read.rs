//! Turns a request into a plan, and loads the files that the plan needs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dockerfile::{
    BuildPlan, Dockerfile, ImageRef, Input, Lines, Need, Network, Op, Options, Patterns, Planned,
    Platform,
};
use futures_util::future::{try_join, try_join_all};
use images::Digest;

use super::bases::{Base, host_platform};
use super::{Build, Origin};
use crate::cache::hash;
use crate::cancel::cancelable;
use crate::context::{Context, IgnoreFile, OpenContext};
use crate::progress::Vertex;
use crate::{ContextSource, Error, Location, NamedContext, NoCache, Result, Source, Warning};

pub(super) type Bases = BTreeMap<ImageRef, Base>;

/// A Dockerfile with its context and options.
pub(super) struct File {
    pub(super) source: Arc<Source>,
    text: Vec<u8>,
    pub(super) origin: Origin,
    options: Options,
    context: OpenContext,
    vertex: Vertex,
}

impl File {
    fn location(&self, lines: Lines) -> Location {
        let number = |line| u32::try_from(line).unwrap_or(u32::MAX);
        Location {
            source: self.source.clone(),
            first: number(lines.start),
            last: number(lines.end),
        }
    }

    pub(super) fn at(&self, lines: Lines, error: Error) -> Error {
        Error {
            location: Some(self.location(lines)),
            ..error
        }
    }

    fn refusal(&self, error: dockerfile::Error) -> Error {
        Error {
            location: error.lines.map(|lines| self.location(lines)),
            ..Error::invalid(error.message)
        }
    }

    pub(super) fn warnings(&self, plan: &BuildPlan) -> Vec<Warning> {
        let warning = |found: &dockerfile::Warning| Warning {
            rule: found.rule.to_owned(),
            message: found.message.clone(),
            description: found.description.to_owned(),
            url: found.url.clone(),
            location: Some(self.location(found.lines)),
        };
        plan.warnings.iter().map(warning).collect()
    }
}

fn patterns(file: IgnoreFile, vertex: &Vertex) -> Result<Patterns> {
    let text = match file {
        IgnoreFile::Text(text) => text,
        IgnoreFile::None => Vec::new(),
        IgnoreFile::Elsewhere => {
            vertex.warn(".dockerignore is a symlink to a file that is not in the context, so it has no effect: replace it with a copy");
            Vec::new()
        }
    };
    Patterns::parse_ignore_file(&text)
        .map_err(|error| Error::invalid(format!("failed to read dockerignore: {error}")))
}

impl Build<'_> {
    async fn open(&self, source: &ContextSource, vertex: &Vertex) -> Result<OpenContext> {
        let keep_git_dir = self.switch("BUILDKIT_CONTEXT_KEEP_GIT_DIR");
        let mut contexts = self.shared.contexts.clone();
        contexts.reuses_files = self.request.deployer_stack.is_none();
        contexts
            .source(source, keep_git_dir, &self.session, vertex)
            .await
    }

    pub(super) async fn read(&self) -> Result<File> {
        let (request, mut options) = (&self.request, self.options()?);
        let fetching = self.progress.expect("[internal] load remote build context");
        let context = match &request.context {
            lazy @ (ContextSource::Empty | ContextSource::Directory(_)) => {
                self.open(lazy, &fetching).await?
            }
            whole => fetching.during(self.open(whole, &fetching)).await?,
        };
        let shown = if request.filename.is_empty() {
            "Dockerfile"
        } else {
            &request.filename
        };
        let vertex = self
            .progress
            .expect(format!("[internal] load build definition from {shown}"));
        let definition = vertex.during(async {
            let apart = match &request.dockerfile_directory {
                Some(name) => Some(
                    self.open(&ContextSource::Directory(name.clone()), &vertex)
                        .await?,
                ),
                None => None,
            };
            apart
                .as_ref()
                .unwrap_or(&context)
                .definition(&request.filename, &vertex)
                .await
        });
        let ignoring = self.progress.expect("[internal] load .dockerignore");
        let (definition, ignore) =
            try_join(definition, ignoring.during(context.ignore_file(&ignoring))).await?;
        options.ignore = patterns(definition.ignore.map_or(ignore, IgnoreFile::Text), &vertex)?;

        let location = match &request.context {
            ContextSource::Directory(name) => self.session.directory(name)?.key(),
            _ => String::new(),
        };
        let location = if location.is_empty() {
            Digest::of(&definition.text).to_string()
        } else {
            location
        };
        Ok(File {
            origin: Origin {
                location,
                what: hash(&[
                    &definition.name,
                    request.target.as_deref().unwrap_or_default(),
                    &request.platforms.concat(),
                ]),
            },
            source: Arc::new(Source {
                filename: definition.name,
                data: dockerfile::quotable(&definition.text).into(),
            }),
            text: definition.text,
            options,
            context,
            vertex,
        })
    }

    fn options(&self) -> Result<Options> {
        let request = &self.request;
        let platforms = request
            .platforms
            .iter()
            .filter(|text| !text.is_empty())
            .map(|text| match text.as_str() {
                "linux" | "local" => host_platform(),
                text => Platform::parse(text).map_err(Error::invalid),
            });
        let mut platforms = platforms.collect::<Result<BTreeSet<_>>>()?;
        if platforms.len() > 1 || self.switch("BUILDKIT_MULTI_PLATFORM") {
            return Err(Error::unsupported(
                "several platforms in one build (or BUILDKIT_MULTI_PLATFORM) are not supported: build and push each, and join them with `starling manifest create`",
            ));
        }
        let stands_for = |context: &NamedContext| match context {
            NamedContext::Files(_) => "files".to_owned(),
            NamedContext::Image(name) => format!("docker-image://{name}"),
            NamedContext::Solved(solved) => {
                format!("docker-image://{}", Digest::of(&solved.config()))
            }
        };
        Ok(Options {
            target: request.target.clone(),
            build_args: request.args.clone(),
            labels: request.labels.clone(),
            build_platform: host_platform()?,
            target_platform: platforms.pop_first(),
            no_cache: request.no_cache == NoCache::All,
            no_cache_stages: match &request.no_cache {
                NoCache::Stages(names) => names.iter().cloned().collect(),
                NoCache::None | NoCache::All => BTreeSet::new(),
            },
            contexts: request
                .contexts
                .iter()
                .map(|(name, context)| (name.clone(), stands_for(context)))
                .collect(),
            network: match request.run.network.as_str() {
                "none" => Network::None,
                "host" => Network::Host,
                _ => Network::Default,
            },
            extra_host_names: request
                .run
                .extra_hosts
                .iter()
                .map(|(name, _)| name.clone())
                .collect(),
            hostname: Some(request.run.hostname.clone()).filter(|name| !name.is_empty()),
            ignore: Patterns::default(),
            all_stages: self.checks_only && request.target.is_none(),
        })
    }

    pub(super) async fn plan(&self, file: &File) -> Result<(BuildPlan, Bases)> {
        let (text, options) = (file.text.clone(), file.options.clone());
        let (parsed, options) =
            cancelable(move |_| Ok((Dockerfile::parse_for(&text, &options), options))).await?;
        let given = Arc::new((parsed.map_err(|error| file.refusal(error))?, options));
        let (mut bases, mut known) = (Bases::new(), dockerfile::Bases::new());
        loop {
            let (given, so_far) = (given.clone(), known.clone());
            let planned =
                cancelable(move |_| Ok(dockerfile::plan(&given.0, &given.1, &so_far))).await?;
            let needs = match planned.map_err(|error| file.refusal(error))? {
                Planned::Ready(plan) => return Ok((*plan, bases)),
                Planned::Needs(needs) => needs,
            };
            let lookups: Vec<_> = needs
                .into_iter()
                .map(|need| self.look_up(file, need))
                .collect();
            for (image, base) in try_join_all(lookups).await? {
                known.insert(image.clone(), base.for_planner()?);
                bases.insert(image, base);
            }
        }
    }

    async fn look_up(&self, file: &File, need: Need) -> Result<(ImageRef, Base)> {
        let vertex = self.progress.expect(need.name);
        let base = vertex
            .during(Box::pin(self.base(&need.image, &vertex)))
            .await
            .map_err(|mut error| {
                error
                    .message
                    .extend(need.hint.map(|hint| format!(" {}", hint.trim_start())));
                file.at(need.lines, error)
            })?;
        Ok((need.image, base))
    }

    /// Reports warnings, and rejects disallowed steps before anything runs, even if they are cached.
    pub(super) fn approve(&self, file: &File, plan: &BuildPlan) -> Result<()> {
        for warning in file.warnings(plan) {
            file.vertex.warning(warning);
        }
        for remark in &plan.remarks {
            file.vertex.warn(remark);
        }
        if let Some(violation) = &plan.violation {
            return Err(file.refusal(violation.clone()));
        }
        for step in &plan.steps {
            if self.request.deployer_stack.is_some() {
                crate::deployers::check(&step.op).map_err(|error| file.at(step.lines, error))?;
            }
            if let Op::Run(run) = &step.op {
                crate::run::check(run, &self.request.run)
                    .map_err(|error| file.at(step.lines, error))?;
            }
        }
        Ok(())
    }

    pub(super) async fn load_contexts(
        &self,
        file: &File,
        plan: &BuildPlan,
    ) -> Result<BTreeMap<Input, Context>> {
        let loads: Vec<_> = plan
            .paths
            .iter()
            .map(|(input, paths)| self.load(file, input, paths))
            .collect();
        let loaded = try_join_all(loads).await?;
        Ok(plan.paths.keys().cloned().zip(loaded).collect())
    }

    async fn load(&self, file: &File, input: &Input, paths: &BTreeSet<String>) -> Result<Context> {
        let Input::Named(name) = input else {
            let vertex = self.progress.expect("[internal] load build context");
            let inside = if self.request.dockerfile_directory.is_some() {
                ""
            } else {
                &file.source.filename
            };
            return vertex
                .during(file.context.load(
                    paths,
                    &file.options.ignore,
                    inside,
                    file.options.no_cache,
                    &vertex,
                ))
                .await;
        };
        let Some(NamedContext::Files(source)) = self.request.contexts.get(name) else {
            return Err(Error::invalid(format!("the context {name} has no files")));
        };
        let vertex = self
            .progress
            .expect(format!("[context {name}] load from client"));
        let load = async {
            let opened = self.open(source, &vertex).await?;
            let ignore = patterns(opened.ignore_file(&vertex).await?, &vertex)?;
            opened
                .load(paths, &ignore, "", file.options.no_cache, &vertex)
                .await
        };
        vertex.during(load).await
    }
}
