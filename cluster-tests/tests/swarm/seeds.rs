//! What the tests with generated swarms share.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Result, ensure};

/// The swarms that run at once. They mostly wait.
const AT_ONCE: usize = 3;

/// The choices of one seed.
pub(crate) struct Choices(pub(crate) u64);

impl Choices {
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        let mut hasher = DefaultHasher::new();
        self.0.hash(&mut hasher);
        self.0 = hasher.finish();
        (self.0 % bound as u64) as usize
    }

    pub(crate) fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub(crate) fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }
}

fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name)
        .ok()
        .and_then(|it| it.parse().ok())
        .unwrap_or(default)
}

/// Tries the seeds that `STARLING_FIRST_SEED` and `STARLING_SEEDS` choose, and prints the outcome of each.
pub(crate) fn try_each(try_seed: fn(u64) -> Result<String>) -> Result<()> {
    let first = variable("STARLING_FIRST_SEED", 0);
    let (next, end) = (
        AtomicU64::new(first),
        first + variable("STARLING_SEEDS", 40),
    );
    let work = || {
        let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed))
            .take_while(|it| *it < end);
        let failed = seeds.filter(|seed| {
            let outcome = try_seed(*seed);
            match &outcome {
                Ok(text) => println!("seed {seed}: {text}"),
                Err(error) => println!("seed {seed} FAILED: {error:#}"),
            }
            outcome.is_err()
        });
        Vec::from_iter(failed)
    };
    let failed = std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..AT_ONCE).map(|_| scope.spawn(work)));
        Vec::from_iter(
            threads
                .into_iter()
                .flat_map(|it| it.join().expect("a seed has panicked")),
        )
    });
    ensure!(failed.is_empty(), "these seeds have failed: {failed:?}");
    Ok(())
}
