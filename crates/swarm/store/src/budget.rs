//! Counts the work that readers do on a copy of the state, so that a prediction can end early.
//!
//! A step is one object that a reader visits, or one volume of a task. The count depends only on the state and the
//! reader, so tests use it to tell how work grows. The replicated state has no budget, and counts nothing.

use crate::Store;
use crate::tables::Tables;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The steps that the readers of a store and of its copies may take together. Readers ask for it between their decisions.
#[derive(Debug)]
pub struct Budget {
    limit: AtomicU64,
    steps: AtomicU64,
}

impl Budget {
    /// A budget of this many steps.
    pub fn new(limit: u64) -> Arc<Budget> {
        Arc::new(Budget {
            limit: limit.into(),
            steps: 0.into(),
        })
    }

    /// The steps so far.
    pub fn steps(&self) -> u64 {
        self.steps.load(Ordering::Relaxed)
    }

    /// Takes away what is left, because nobody waits for the result any more.
    pub fn end(&self) {
        self.limit.store(0, Ordering::Relaxed);
    }
}

/// The budget of a store, which is not part of its state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meter(Option<Arc<Budget>>);

impl PartialEq for Meter {
    fn eq(&self, _: &Meter) -> bool {
        true
    }
}

impl Tables {
    pub(crate) fn count_steps(&self, steps: usize) {
        if let Some(budget) = &self.meter.0 {
            budget.steps.fetch_add(steps as u64, Ordering::Relaxed);
        }
    }
}

impl Store {
    /// Counts the work on this store, and on the copies that are made of it, against `budget`.
    pub fn set_budget(&mut self, budget: Arc<Budget>) {
        self.tables.meter = Meter(Some(budget));
    }

    /// Counts work that does not read the store.
    pub fn count_steps(&self, steps: usize) {
        self.tables.count_steps(steps);
    }

    /// Whether the reader should end, and say that its result is incomplete.
    pub fn is_out_of_budget(&self) -> bool {
        (self.tables.meter.0.iter()).any(|it| it.steps() >= it.limit.load(Ordering::Relaxed))
    }
}
