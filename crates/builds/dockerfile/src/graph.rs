//! The planner's output.

use std::collections::{BTreeMap, BTreeSet};

use crate::{ImageConfig, ImageRef, Input, Lines, Platform, Step, Warning};

/// The `comment` of each entry in an image's history. Tools use it to recognize the entry's format.
pub const HISTORY_COMMENT: &str = "buildkit.dockerfile.v0";

/// How far planning got.
#[derive(Debug, Clone)]
pub enum Planned {
    /// Images to look up concurrently and add to the bases before planning again. Never empty, and never a known base.
    Needs(Vec<Need>),
    /// The finished plan.
    Ready(Box<BuildPlan>),
}

/// An image to look up.
#[derive(Debug, Clone)]
pub struct Need {
    /// The image.
    pub image: ImageRef,
    /// The name in progress output: `[internal] load metadata for …`.
    pub name: String,
    /// Where the image is first referenced.
    pub lines: Lines,
    /// A hint to show if the image is not found, when a stage has a similar name.
    pub hint: Option<String>,
}

/// Everything that a build does.
#[derive(Debug, Clone, Default)]
pub struct BuildPlan {
    /// The steps of the needed stages; each comes after its inputs.
    pub steps: Vec<Step>,
    /// The image to build.
    pub target: Stage,
    /// The global ARGs, then every instruction of the needed stages, in the order of the steps: `Step 1/3 : …`.
    pub instructions: Vec<Listed>,
    /// For [`Input::Context`] and each [`Input::Named`] in use, the paths that are read. They are relative and may have
    /// wildcards. `.` means everything and is then the only path.
    pub paths: BTreeMap<Input, BTreeSet<String>>,
    /// Build arguments that no ARG declares.
    pub unconsumed_args: Vec<String>,
    /// Warnings about the options. The file's check settings cannot disable them or turn them into errors.
    pub remarks: Vec<String>,
    /// What the checks found, by line.
    pub warnings: Vec<Warning>,
    /// With `# check=error=true` and a warning: show the warnings, then fail with this and build nothing.
    pub violation: Option<crate::Error>,
    /// `SOURCE_DATE_EPOCH`, in seconds.
    pub source_date_epoch: Option<i64>,
}

/// The image that a stage produces.
#[derive(Debug, Clone, Default)]
pub struct Stage {
    /// Its name, or `stage-N`.
    pub name: String,
    /// Its files: [`Input::Step`] or [`Input::Scratch`].
    pub root: Input,
    /// Its base image, whose history comes before [`Self::history`].
    pub base: Option<ImageRef>,
    /// Its platform.
    pub platform: Platform,
    /// Its whole configuration.
    pub config: ImageConfig,
    /// MAINTAINER.
    pub author: Option<String>,
    /// The entries that this stage and its parent stages add to the base's history.
    pub history: Vec<History>,
}

/// An entry of an image's history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct History {
    /// `RUN /bin/sh -c make # buildkit`.
    pub created_by: String,
    /// The step that creates the entry's layer; `None` means `empty_layer`.
    pub step: Option<usize>,
}

/// An instruction as the classic stream shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// The instruction as written, on one line.
    pub text: String,
    /// Its location in the file.
    pub lines: Lines,
    /// The step that executes it, if any.
    pub step: Option<usize>,
    /// The stage's files after it.
    pub root: Input,
}
