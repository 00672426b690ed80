//! The places from which people and pipelines deploy one commit.

use cluster_tests::random::Random;

use super::application::Origin;
use super::commits::{Change, Needs, chance};
use super::repository::{FILE, OVERRIDE, Project};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Tree {
    Laptop,
    FreshClone,
    /// It has only the files at the top.
    Sparse,
    WithoutSubmodules,
    /// The output of `git archive`, which has no submodules either.
    Export,
}

#[derive(Clone, Copy)]
pub(super) struct Checkout {
    tree: Tree,
    /// Whether it has the files that Git does not have, as a pipeline may from its own store.
    has_secrets: bool,
    has_other_umask: bool,
    has_git_dir: bool,
    forgets_override: bool,
}

impl Checkout {
    pub(super) const LAPTOP: Checkout = Checkout {
        tree: Tree::Laptop,
        has_secrets: true,
        has_other_umask: false,
        has_git_dir: false,
        forgets_override: false,
    };

    pub(super) fn choose(random: &mut Random, change: &Change, project: &Project) -> Checkout {
        let trees = [
            Tree::Laptop,
            Tree::FreshClone,
            Tree::FreshClone,
            Tree::Sparse,
            Tree::WithoutSubmodules,
            Tree::Export,
        ];
        let tree = *random.pick(match change.needs {
            Needs::Laptop => &trees[..1],
            Needs::Git => &trees[..5],
            Needs::AnyCheckout => &trees,
        });
        let may_forget =
            project.has_override() && !change.is_structural && change.needs != Needs::Laptop;
        Checkout {
            tree,
            has_secrets: tree == Tree::Laptop || chance(random, 50),
            has_other_umask: tree != Tree::Laptop && chance(random, 30),
            has_git_dir: tree != Tree::Export && chance(random, 25),
            forgets_override: may_forget && chance(random, 40),
        }
    }

    pub(super) fn lacks(&self, origin: Origin) -> bool {
        match origin {
            Origin::Top => false,
            Origin::Override => self.forgets_override,
            Origin::Directory => self.tree == Tree::Sparse,
            Origin::DataDirectory => matches!(self.tree, Tree::Sparse | Tree::Export),
            Origin::Submodule => !matches!(self.tree, Tree::Laptop | Tree::FreshClone),
            Origin::Secrets => !self.has_secrets,
            Origin::Nowhere => true,
        }
    }

    /// The script that creates it.
    pub(super) fn create(&self, project: &Project) -> String {
        let fill = match self.tree {
            Tree::Laptop => return "true".into(),
            Tree::FreshClone => "git clone -q --recurse-submodules laptop other",
            Tree::Sparse => "git clone -q --sparse laptop other",
            Tree::WithoutSubmodules => "git clone -q laptop other",
            Tree::Export => "mkdir other; git -C laptop archive HEAD | tar -xC other",
        };
        let umask = if self.has_other_umask { "002" } else { "022" };
        let mut script = format!("rm -rf other; umask {umask}; {fill}; cd laptop");
        for path in project.secrets().iter().filter(|_| self.has_secrets) {
            script += &format!("; cp --parents {path} ../other");
        }
        script
    }

    /// The start of each script that runs in it.
    pub(super) fn enter(&self) -> String {
        let directory = match self.tree {
            Tree::Laptop => "laptop",
            _ => "other",
        };
        match self.has_git_dir {
            true => format!("cd {directory}; export GIT_DIR=$PWD/.git"),
            false => format!("cd {directory}"),
        }
    }

    /// The options that name the Compose files.
    pub(super) fn files(&self, project: &Project) -> String {
        match project.has_override() && !self.forgets_override {
            true => format!("-c {FILE} -c {OVERRIDE}"),
            false => format!("-c {FILE}"),
        }
    }
}

impl std::fmt::Display for Checkout {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.tree)?;
        let traits = [
            (!self.has_secrets, "no secrets"),
            (self.has_other_umask, "umask 002"),
            (self.has_git_dir, "GIT_DIR"),
            (self.forgets_override, "override forgotten"),
        ];
        let mut traits = traits.iter().filter(|it| it.0);
        traits.try_for_each(|it| write!(f, ", {}", it.1))
    }
}
