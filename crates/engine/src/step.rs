//! Steps of builds: containers on a chain of layers, which run once and leave one more layer.
//!
//! A step is in no list and no event, and has no record on disk. Its directory keeps the mark of the unfinished, so the next
//! daemon ends it and removes what it left.

mod mounts;

pub use crate::contents::size_below;
pub use mounts::{Tree, copy_directory, view};

use crate::config::{ContainerConfig, MountConfig, MountKind};
use crate::container::Container;
use crate::contents::layer;
use crate::create::{self, Base};
use crate::engine::Engine;
use crate::error::{CreateError, StartError, with_causes};
use crate::inject::Injected;
use crate::record::{ContainerRecord, State};
use crate::streams::{AttachOptions, Piece, StreamError, Wanted};
use crate::{WaitCondition, spec};
use images::{Chain, ChainError, ImageConfig};
pub use model::logs::LogStream;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::mpsc;

/// What the id of a step ends with: supervisors and networks know no more of it than that.
const MARK: &str = "b01d57e9b01d57e9";
/// Digits of an id that make a name of its own.
const NAME_DIGITS: usize = 12;

/// Whether the container with this id is or was a step.
pub fn is_step(id: &str) -> bool {
    id.ends_with(MARK)
}

/// A command on some files.
#[derive(Clone, Debug, Default)]
pub struct Step {
    /// Its files.
    pub root: Chain,
    /// How it runs, without name, image, log, and mounts other than tmpfs.
    pub config: ContainerConfig,
    /// Parts of other chains that it sees.
    pub trees: Vec<Tree>,
    /// Places of the host that it sees.
    pub lent: Vec<Lent>,
    /// Secrets and scripts.
    pub injected: Injected,
    /// What it has written is wanted even if it fails.
    pub keeps_failure: bool,
}

/// A directory or a socket with the owners that the step is to see. Nobody but root may reach it on the host.
#[derive(Clone, Debug)]
pub struct Lent {
    /// On the host.
    pub source: PathBuf,
    /// Inside.
    pub target: PathBuf,
    /// Read-only inside.
    pub read_only: bool,
}

/// What became of a step.
#[derive(Debug)]
pub enum Ended {
    /// Its root with one more layer.
    Well(Chain),
    /// How it ended or why it did not begin; with [`Step::keeps_failure`] its files, too.
    Badly(Box<State>, Option<Result<Chain, StepError>>),
}

/// A step has failed, and not by its command.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// What is asked for cannot be.
    #[error(transparent)]
    Create(#[from] CreateError),
    /// It has got no network, or no supervisor.
    #[error(transparent)]
    Start(#[from] StartError),
    /// Its output cannot be had.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// No layer is made of it.
    #[error(transparent)]
    Layer(#[from] ChainError),
    /// This host could not.
    #[error(transparent)]
    Host(#[from] io::Error),
    /// Nobody listens any more.
    #[error("the step was cancelled")]
    Cancelled,
}

impl Engine {
    /// Runs a step; closing `output` cancels it. This has to be awaited to its end, when nothing is left of the container.
    ///
    /// # Errors
    /// When it fails otherwise than by its command.
    pub async fn run_step(
        &self,
        step: Step,
        output: mpsc::Sender<Piece>,
    ) -> Result<Ended, StepError> {
        let mut id = create::new_id()?;
        id.replace_range(id.len() - MARK.len().., MARK);
        let ended = self.carry_out(&id, Arc::new(step), output).await;
        if self.0.get(&id).is_none() {
            let engine = self.clone();
            blocking(move || {
                engine.0.volumes.started(&id);
                engine.discard(&id);
                Ok(())
            })
            .await?;
        } else if let Err(error) = self.remove(&id, true).await {
            tracing::error!(container = id, %error, "a step of a build stays until the next start");
        }
        ended
    }

    /// Makes an ordinary container of a step whose root is what it has left; returns its name. It has the step's trees,
    /// read-only, but nothing that was lent or injected.
    ///
    /// # Errors
    /// When this host could not.
    pub async fn keep_step(&self, step: Step) -> Result<String, StepError> {
        let Step {
            root,
            mut config,
            trees,
            ..
        } = step;
        let name = format!("failed-step-{}", &create::new_id()?[..NAME_DIGITS]);
        config.name.clone_from(&name);
        config
            .mounts
            .extend(trees.iter().filter_map(Tree::as_image));
        let id = root
            .id()
            .cloned()
            .ok_or_else(|| io::Error::other("it has no files"))?;
        config.image = id.to_string();
        let chains: Vec<Chain> = trees
            .iter()
            .map(|tree| &tree.from)
            .chain([&root])
            .cloned()
            .collect();
        let images = self.0.images.clone();
        let base = blocking(move || {
            images.keep(&chains).map_err(ChainError::from)?;
            Ok(Base {
                id: id.to_string(),
                config: ImageConfig::default(),
                hold: images.hold_layers(&id).map_err(CreateError::from)?,
            })
        });
        self.make_on(base.await?, config, Injected::default())
            .await?;
        Ok(name)
    }

    async fn carry_out(
        &self,
        id: &str,
        step: Arc<Step>,
        output: mpsc::Sender<Piece>,
    ) -> Result<Ended, StepError> {
        let (engine, id, prepared) = (self.clone(), id.to_owned(), Arc::clone(&step));
        let (container, own_sources) = blocking(move || engine.make_step(id, &prepared)).await?;
        self.0.insert(Arc::clone(&container));
        let ended = container.wait(WaitCondition::NextExit);
        let started = self.start_step(&container, &step.root, own_sources).await;
        if !step.trees.is_empty() {
            self.volumes_started(&container, false).await;
        }
        let state = match started {
            Ok(relay) => {
                let told = relay.run(tokio::io::empty(), output.clone());
                tokio::select! {
                    ((), state) = futures_util::future::join(told, ended) => state,
                    () = output.closed() => return Err(StepError::Cancelled),
                }
            }
            Err(StepError::Start(error @ StartError::Failed { .. })) => State {
                exit_code: error.exit_code(),
                error: with_causes(&error),
                ..State::default()
            },
            Err(error) => return Err(error),
        };
        // One that was stopped may say that all is well.
        let is_well = state.exit_code == 0 && state.error.is_empty() && !state.stopped_by_hand;
        if !is_well && !step.keeps_failure {
            return Ok(Ended::Badly(Box::new(state), None));
        }
        let (images, record) = (self.0.images.clone(), container.record());
        let upper = self.0.paths.rootfs(&record.id).join("upper");
        let files = blocking(move || {
            let mounts = record.config.mounts.iter().map(|mount| &*mount.target);
            let files = step.injected.files.iter().map(|file| &*file.target);
            let targets: Vec<_> = mounts.chain(files).collect();
            let is_wanted = || !output.is_closed();
            let tar = layer::of_step(&upper, &step.root.lower().directories, &targets, is_wanted)?;
            Ok(images.add_directory(&step.root, &upper, tar)?)
        });
        Ok(match is_well {
            true => Ended::Well(files.await?),
            false => Ended::Badly(Box::new(state), Some(files.await)),
        })
    }

    /// Everything but its processes, and the sources of its mounts. Blocks.
    fn make_step(
        &self,
        id: String,
        step: &Step,
    ) -> Result<(Arc<Container>, Vec<PathBuf>), StepError> {
        let (paths, image) = (&self.0.paths, ImageConfig::default());
        let mut config = step.config.clone();
        config.name = format!("build-step-{}", &id[..NAME_DIGITS]);
        config.log.driver = "none".into();
        self.complete(&mut config, &image)?;
        let mut record = ContainerRecord {
            process: crate::merge::merge(&id, &config, &image, &crate::host::hostname())?,
            id,
            config,
            ..ContainerRecord::default()
        };
        create::directories(paths, &record)?;
        let remap = self.remap(&record.config);
        let mut lent = step.lent.clone();
        for (number, tree) in step.trees.iter().enumerate() {
            lent.push(self.lend(tree, &record.id, number, remap.is_some())?);
        }
        record.config.mounts.extend(lent.iter().map(Lent::as_bind));
        create::check(&record.config)?;
        create::check_start(&record, paths, remap)?;
        let container = Container::new(record, State::default(), None, paths);
        container.inject(step.injected.clone());
        let sources = lent.into_iter().map(|lent| lent.source);
        Ok((Arc::new(container), sources.collect()))
    }

    async fn start_step(
        &self,
        container: &Arc<Container>,
        root: &Chain,
        own_sources: Vec<PathBuf>,
    ) -> Result<crate::streams::Relay, StepError> {
        let all_output = AttachOptions {
            wanted: Wanted {
                stdin: false,
                stdout: true,
                stderr: true,
            },
            stream: true,
            ..AttachOptions::default()
        };
        let relay = self.attach(&container.id, &all_output).await?;
        let _busy = container.busy.lock().await;
        let start = async {
            let pinned = root.lower();
            let mut lower = pinned.directories.clone();
            if lower.is_empty() {
                // Only through an overlay is a directory written so that it can be a layer.
                lower.push(self.0.paths.empty());
            }
            let mut spec = self
                .spec_on(container, lower, &spec::Sources::new())
                .await?;
            spec.volatile = true;
            // Without a daemon it works for nobody.
            spec.stop.replaced = true;
            if let Some(remap) = &mut spec.remap {
                remap.own_sources.extend(own_sources);
            }
            self.hand_over(container, spec).await
        };
        if let Err(error) = start.await {
            self.release(container).await;
            return Err(error.into());
        }
        Ok(relay)
    }
}

impl Lent {
    fn as_bind(&self) -> MountConfig {
        MountConfig {
            target: self.target.clone(),
            read_only: self.read_only,
            kind: MountKind::Bind {
                source: self.source.clone(),
                propagation: String::new(),
                recursive: false,
                create_source: false,
                recursion: Default::default(),
            },
            origin: Default::default(),
        }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StepError> + Send + 'static,
) -> Result<T, StepError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(io::Error::other)?
}
