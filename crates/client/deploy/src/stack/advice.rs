//! Lets a later deploy of a protected stack print only the rows and the advice that the last one did not have.

use std::cell::RefCell;
use std::collections::BTreeSet;

use compose::Warning;
use console::session::Session;
use ring::digest::{Context, SHA256};

/// The digests that a record keeps. Further advice is repeated.
const MAX_RECORDED: usize = 256;

/// The subject of what builds say. No service has this name.
pub(super) const BUILDS: &str = "+";

/// By default, all advice is new.
#[derive(Debug, Clone, Default)]
pub(super) struct Advice(RefCell<State>);

#[derive(Debug, Clone, Default)]
struct State {
    /// `None` if the deploy prints everything.
    before: Option<BTreeSet<String>>,
    now: BTreeSet<String>,
}

impl Advice {
    /// Makes the deploy brief. The last one has recorded these digests.
    pub(super) fn follow(&self, digests: &[String]) {
        self.0.borrow_mut().before = Some(digests.iter().cloned().collect());
    }

    pub(super) fn is_brief(&self) -> bool {
        self.0.borrow().before.is_some()
    }

    /// Notes that this text applies, and returns whether to print it.
    pub(super) fn is_new(&self, text: &str) -> bool {
        self.is_new_about("", text)
    }

    /// The same for a text that only a deploy learns which writes this service, or with [`BUILDS`], which builds.
    pub(super) fn is_new_about(&self, subject: &str, text: &str) -> bool {
        let mut digest = Context::new(&SHA256);
        digest.update(text.as_bytes());
        let digest = format!("{subject}/{}", super::context::short(digest));
        let state = &mut *self.0.borrow_mut();
        let is_new = state.before.iter().all(|it| !it.contains(&digest));
        state.now.insert(digest);
        is_new
    }

    /// Prints the new ones among warnings that are about the files, and not about what this deploy does.
    pub(super) fn warn(&self, session: &Session, warnings: &[Warning]) {
        let new = warnings.iter().filter(|it| self.is_new(&it.to_string()));
        crate::project::warn(session, &Vec::from_iter(new.cloned()));
    }

    /// What the next deploy need not repeat. That includes the advice on the subjects that this one has `skipped`.
    pub(super) fn digests(&self, skipped: &dyn Fn(&str) -> bool) -> Vec<String> {
        let State { before, now } = &*self.0.borrow();
        let stays = |it: &&String| it.split_once('/').is_some_and(|it| skipped(it.0));
        let all = BTreeSet::from_iter(before.iter().flatten().filter(stays).chain(now));
        all.into_iter().take(MAX_RECORDED).cloned().collect()
    }
}
