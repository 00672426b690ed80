//! What the planner answers.

use std::collections::{BTreeMap, BTreeSet};

use crate::{ImageConfig, ImageRef, Input, Lines, Platform, Step, Warning};

/// The `comment` of each entry in an image's history, by which tools know the entry's form.
pub const HISTORY_COMMENT: &str = "buildkit.dockerfile.v0";

/// How far planning got.
#[derive(Debug, Clone)]
pub enum Planned {
    /// Look these up, all at once, add them to the bases and plan again. Never empty, and never what is there already.
    Needs(Vec<Need>),
    /// Done.
    Ready(Box<Plan>),
}

/// An image to look up.
#[derive(Debug, Clone)]
pub struct Need {
    /// Which.
    pub image: ImageRef,
    /// For the progress: `[internal] load metadata for …`.
    pub name: String,
    /// Where it is first named.
    pub lines: Lines,
    /// To add if it is not found: the name of a stage is nearly the same.
    pub hint: Option<String>,
}

/// All that a build does.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// The steps of the needed stages; each comes after its inputs.
    pub steps: Vec<Step>,
    /// The image to make.
    pub target: Stage,
    /// The global ARGs, then every instruction of the needed stages, in the order of the steps: `Step 1/3 : …`.
    pub instructions: Vec<Listed>,
    /// For [`Input::Context`] and each [`Input::Named`] in use, the paths that are read: relative, perhaps with wildcards.
    /// `.` stands alone and is everything.
    pub paths: BTreeMap<Input, BTreeSet<String>>,
    /// Build arguments that no ARG declares.
    pub unconsumed_args: Vec<String>,
    /// Warnings about the options, which no check of the file turns off or into an error.
    pub remarks: Vec<String>,
    /// What the checks found, by line.
    pub warnings: Vec<Warning>,
    /// With `# check=error=true` and a warning: show the warnings, then fail with this and build nothing.
    pub violation: Option<crate::Error>,
    /// `SOURCE_DATE_EPOCH`, in seconds.
    pub source_date_epoch: Option<i64>,
}

/// The image that a stage ends with.
#[derive(Debug, Clone, Default)]
pub struct Stage {
    /// Its name, or `stage-N`.
    pub name: String,
    /// Its files: [`Input::Step`] or [`Input::Scratch`].
    pub root: Input,
    /// The image at its bottom, whose history comes before [`Self::history`].
    pub base: Option<ImageRef>,
    /// Its platform.
    pub platform: Platform,
    /// Its whole configuration.
    pub config: ImageConfig,
    /// MAINTAINER.
    pub author: Option<String>,
    /// What it and the stages below it add to the base's history.
    pub history: Vec<History>,
}

/// An entry of an image's history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct History {
    /// `RUN /bin/sh -c make # buildkit`.
    pub created_by: String,
    /// The step that makes its one layer; none is `empty_layer`.
    pub step: Option<usize>,
}

/// An instruction as the classic stream shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// As written, on one line.
    pub text: String,
    /// Where.
    pub lines: Lines,
    /// The step that does its work, if it has any.
    pub step: Option<usize>,
    /// The stage's files after it.
    pub root: Input,
}
