//! Build steps: containers that run once on a chain of layers and produce one more layer.
//!
//! A step appears in no list or event and has no record on disk. Its directory stays marked as unfinished, so the next
//! daemon stops it and removes its files.

mod mounts;

pub use crate::contents::size_below;
pub use mounts::{Tree, copy_directory, view};

use crate::config::{ContainerConfig, MountConfig, MountKind};
use crate::container::Container;
use crate::contents::layer;
use crate::create::{self, Base};
use crate::engine::Engine;
use crate::error::{CreateError, StartError};
use crate::inject::Injected;
use crate::record::{ContainerRecord, State};
use crate::streams::{AttachOptions, Piece, StreamError, Wanted};
use crate::{WaitCondition, spec};
use futures_util::future::BoxFuture;
use images::{Chain, ChainError, ImageConfig};
pub use model::logs::LogStream;
use notation::error::with_causes;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::mpsc;

/// The suffix of a step's ID. It is all that identifies a step to supervisors and networks.
const MARK: &str = "b01d57e9b01d57e9";
/// Digits of an ID that are used for a unique name.
const NAME_DIGITS: usize = 12;

/// Whether the container with this id is or was a step.
pub fn is_step(id: &str) -> bool {
    id.ends_with(MARK)
}

/// A command to run on a chain of layers.
#[derive(Clone, Debug, Default)]
pub struct Step {
    /// The root file system.
    pub root: Chain,
    /// The container settings, without name, image, log, and mounts other than tmpfs.
    pub config: ContainerConfig,
    /// Subtrees of other chains to mount.
    pub trees: Vec<Tree>,
    /// Host paths to mount.
    pub lent: Vec<HostMount>,
    /// Secrets and scripts.
    pub injected: Injected,
    /// Keep the step's files even if it fails.
    pub keeps_failure: bool,
}

/// A host directory or socket, with the owners that the step should see. On the host, only root may access it.
#[derive(Clone, Debug)]
pub struct HostMount {
    /// The path on the host.
    pub source: PathBuf,
    /// The path in the step.
    pub target: PathBuf,
    /// Read-only inside.
    pub read_only: bool,
}

/// The outcome of a step.
#[derive(Debug)]
pub enum Ended {
    /// Success: the root with one more layer.
    Succeeded(Chain),
    /// Failure: how it exited or why it did not start, and with [`Step::keeps_failure`] its files.
    Failed(Box<State>, Option<Result<Chain, StepError>>),
}

/// A step failed for a reason other than its command.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// The request is invalid.
    #[error(transparent)]
    Create(#[from] CreateError),
    /// Its network or the supervisor is unavailable.
    #[error(transparent)]
    Start(#[from] StartError),
    /// Its output cannot be read.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// Its layer could not be created.
    #[error(transparent)]
    Layer(#[from] ChainError),
    /// An I/O error on this host.
    #[error(transparent)]
    Host(#[from] io::Error),
    /// The output receiver was closed.
    #[error("the step was cancelled")]
    Cancelled,
}

impl Engine {
    /// Runs a step. Closing `output` cancels it. Await this to completion, which removes the container.
    ///
    /// # Errors
    /// When it fails for a reason other than its command.
    pub fn run_step(
        &self,
        step: Step,
        output: mpsc::Sender<Piece>,
    ) -> BoxFuture<'_, Result<Ended, StepError>> {
        Box::pin(async move {
            let mut id = create::new_id()?;
            id.replace_range(id.len() - MARK.len().., MARK);
            let ended = self.execute_step(&id, Arc::new(step), output).await;
            if self.0.get(&id).is_none() {
                let engine = self.clone();
                isolation::blocking::<_, StepError>(move || {
                    engine.0.volumes.started(&id);
                    engine.discard(&id);
                    Ok(())
                })
                .await?;
            } else if let Err(error) = self.remove(&id, true).await {
                tracing::error!(container = id, %error, "cannot remove a build step until the daemon restarts");
            }
            ended
        })
    }

    /// Creates an ordinary container from a step whose root is its result, and returns the name. It has the step's
    /// trees, read-only, but no host mounts and nothing injected.
    ///
    /// # Errors
    /// When the container cannot be created on this host.
    pub fn keep_step(&self, step: Step) -> BoxFuture<'_, Result<String, StepError>> {
        Box::pin(async move {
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
                .ok_or_else(|| io::Error::other("the step has no files"))?;
            config.image = id.to_string();
            let chains: Vec<Chain> = trees
                .iter()
                .map(|tree| &tree.from)
                .chain([&root])
                .cloned()
                .collect();
            let images = self.0.images.clone();
            let base = isolation::blocking::<_, StepError>(move || {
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
        })
    }

    async fn execute_step(
        &self,
        id: &str,
        step: Arc<Step>,
        output: mpsc::Sender<Piece>,
    ) -> Result<Ended, StepError> {
        let (engine, id, prepared) = (self.clone(), id.to_owned(), Arc::clone(&step));
        let (container, own_sources) =
            isolation::blocking::<_, StepError>(move || engine.make_step(id, &prepared)).await?;
        self.0.insert(Arc::clone(&container));
        let ended = container.wait(WaitCondition::NextExit);
        let started = self.start_step(&container, &step.root, own_sources).await;
        if !step.trees.is_empty() {
            self.volumes_started(&container, false).await;
        }
        let state = match started {
            Ok(relay) => {
                let relayed = relay.run(tokio::io::empty(), output.clone());
                tokio::select! {
                    ((), state) = futures_util::future::join(relayed, ended) => state,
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
        // A step that was stopped may still exit with 0.
        let succeeded = state.exit_code == 0 && state.error.is_empty() && !state.stopped_by_hand;
        if !succeeded && !step.keeps_failure {
            return Ok(Ended::Failed(Box::new(state), None));
        }
        let (images, record) = (self.0.images.clone(), container.record());
        let upper = self.0.paths.rootfs(&record.id).join("upper");
        let files = isolation::blocking::<_, StepError>(move || {
            let mounts = record.config.mounts.iter().map(|mount| &*mount.target);
            let files = step.injected.files.iter().map(|file| &*file.target);
            let targets: Vec<_> = mounts.chain(files).collect();
            let is_wanted = || !output.is_closed();
            let tar = layer::of_step(&upper, &step.root.lower().directories, &targets, is_wanted)?;
            Ok(images.add_directory(&step.root, &upper, tar)?)
        });
        Ok(match succeeded {
            true => Ended::Succeeded(files.await?),
            false => Ended::Failed(Box::new(state), Some(files.await)),
        })
    }

    /// Creates the step's container and returns it with the sources of its mounts. Blocks.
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
            lent.push(self.expose_tree(tree, &record.id, number, remap.is_some())?);
        }
        record
            .config
            .mounts
            .extend(lent.iter().map(HostMount::as_bind));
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
                // A directory can only become a layer if it was written through an overlay.
                lower.push(self.0.paths.empty());
            }
            let mut spec = self
                .spec_on(container, lower, &spec::Sources::new())
                .await?;
            spec.volatile = true;
            // A step is useless without a daemon.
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

impl HostMount {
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

impl From<isolation::Unfinished> for StepError {
    fn from(why: isolation::Unfinished) -> Self {
        StepError::Host(why.into())
    }
}
