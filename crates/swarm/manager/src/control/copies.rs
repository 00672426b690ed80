//! Runs work that only reads, and may take seconds, on a copy of the state. It so delays no write.
//!
//! Each work has a thread and several copies, so there are few places. A user has one at a time, and waits for that before
//! it joins the queue. The work ends with its [`Budget`], which also ends when the caller leaves.

use crate::machine::Machine;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use store::{Budget, Store};
use tokio::sync::{Semaphore, oneshot};

/// How much one work may do.
#[derive(Clone, Copy)]
pub(crate) struct Allowance {
    steps: u64,
    time: Duration,
}

impl Allowance {
    /// For a client's question, whose answer says what it lacks. The steps take some seconds; the time limits them on a
    /// busy host.
    pub(crate) const PREDICTION: Allowance = Allowance {
        steps: 300_000_000,
        time: Duration::from_secs(15),
    };
    /// For a result that is of no use unless it is complete.
    pub(crate) const WHOLE: Allowance = Allowance {
        steps: u64::MAX,
        time: Duration::MAX,
    };
}

/// The places for one kind of work.
pub(crate) struct Places {
    all: Semaphore,
    /// The turn of each user who has a place or waits for one.
    users: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

struct EndOnDrop(Arc<Budget>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end();
    }
}

impl Places {
    pub(crate) const fn new(count: usize) -> Places {
        Places {
            all: Semaphore::const_new(count),
            users: Mutex::new(BTreeMap::new()),
        }
    }

    fn turn_of(&self, user: &str) -> Arc<Semaphore> {
        let mut users = isolation::lock(&self.users);
        users.retain(|_, turn| turn.strong_count() > 0);
        users.get(user).and_then(Weak::upgrade).unwrap_or_else(|| {
            let turn = Arc::new(Semaphore::new(1));
            users.insert(user.into(), Arc::downgrade(&turn));
            turn
        })
    }

    /// Waits for a place, and runs `work` on the state as it is then. A panic continues in the caller.
    pub(crate) async fn on_copy<T: Send + 'static>(
        &'static self,
        machine: &Arc<Machine>,
        user: &str,
        allowance: Allowance,
        work: impl FnOnce(Store) -> T + Send + 'static,
    ) -> T {
        let turn = self.turn_of(user).acquire_owned().await;
        let budget = EndOnDrop(Budget::new(allowance.steps));
        let (machine, shared) = (Arc::clone(machine), Arc::clone(&budget.0));
        let (begin, begun) = oneshot::channel();
        let done = isolation::run_limited(&self.all, move || {
            // The thread outlives a caller that leaves, until its next look at the budget.
            let (_turn, _) = (turn, begin.send(()));
            let mut state = machine.view().clone();
            state.set_budget(shared);
            work(state)
        });
        let out_of_time = async {
            let _ = begun.await;
            tokio::time::sleep(allowance.time).await;
            budget.0.end();
            std::future::pending().await
        };
        tokio::select! {
            done = done => done,
            never = out_of_time => never,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use test_support::DEADLINE;
    use tokio::time::timeout;

    /// Returns whether its budget has ended it.
    fn endless(state: &Store) -> bool {
        let began = std::time::Instant::now();
        while !state.is_out_of_budget() && began.elapsed() < 2 * DEADLINE {
            state.count_steps(1);
            std::thread::sleep(Duration::from_millis(1));
        }
        state.is_out_of_budget()
    }

    #[tokio::test]
    async fn one_user_gets_one_place_and_frees_it_by_leaving() {
        static PLACES: Places = Places::new(2);
        static BEGUN: AtomicUsize = AtomicUsize::new(0);
        let (machine, _applied) = Machine::new();
        let greedy = || {
            Box::pin(
                PLACES.on_copy(&machine, "previews", Allowance::WHOLE, |state| {
                    BEGUN.fetch_add(1, Ordering::Relaxed);
                    endless(&state)
                }),
            )
        };
        let mut many = [greedy(), greedy(), greedy()];
        assert!(many.iter_mut().all(|it| it.now_or_never().is_none()));
        let quick = |user| {
            timeout(
                DEADLINE,
                PLACES.on_copy(&machine, user, Allowance::WHOLE, drop),
            )
        };
        quick("shop").await.expect("another user has a place");
        drop(many);
        quick("previews")
            .await
            .expect("the work has ended with its caller");
        assert_eq!(BEGUN.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn work_ends_after_its_steps_or_its_time() {
        static PLACES: Places = Places::new(1);
        let (machine, _applied) = Machine::new();
        for (steps, time) in [(5, Duration::MAX), (u64::MAX, Duration::from_millis(5))] {
            let allowance = Allowance { steps, time };
            assert!(
                PLACES
                    .on_copy(&machine, "", allowance, |it| endless(&it))
                    .await
            );
        }
    }
}
