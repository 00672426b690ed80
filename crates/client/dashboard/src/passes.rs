//! Random secrets that each stand for a value: codes, tokens and tickets.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ring::digest::{Digest, SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The random bytes of a secret: too many to guess, so attempts need no limit.
const SECRET_BYTES: usize = 24;
/// The secrets of one kind that are valid at a time. Beyond it the oldest ends. A page opens a few streams per task.
const MAX_PASSES: usize = 1024;

pub(crate) struct Passes<T> {
    lifetime: Duration,
    issued: Mutex<VecDeque<Pass<T>>>,
}

struct Pass<T> {
    /// Hashes are compared, so the time of a comparison reveals nothing about the secret.
    hash: Digest,
    since: Instant,
    value: T,
}

impl<T> Passes<T> {
    pub(crate) fn new(lifetime: Duration) -> Self {
        let issued = Mutex::default();
        Passes { lifetime, issued }
    }

    /// Returns a new secret for `value`.
    pub(crate) fn issue(&self, value: T) -> String {
        let mut bytes = [0; SECRET_BYTES];
        let filled = SystemRandom::new().fill(&mut bytes);
        filled.expect("the kernel provides random bytes");
        let secret = BASE64_URL_SAFE_NO_PAD.encode(bytes);
        let mut issued = self.valid();
        if issued.len() == MAX_PASSES {
            issued.pop_front();
        }
        issued.push_back(Pass {
            hash: digest(&SHA256, secret.as_bytes()),
            since: Instant::now(),
            value,
        });
        secret
    }

    pub(crate) fn contains(&self, secret: &str) -> bool {
        position(&self.valid(), secret).is_some()
    }

    /// Returns the value of `secret`, which then is no longer valid.
    pub(crate) fn take(&self, secret: &str) -> Option<T> {
        let mut issued = self.valid();
        let index = position(&issued, secret)?;
        issued.remove(index).map(|pass| pass.value)
    }

    fn valid(&self) -> MutexGuard<'_, VecDeque<Pass<T>>> {
        let mut issued = isolation::lock(&self.issued);
        issued.retain(|pass| pass.since.elapsed() < self.lifetime);
        issued
    }
}

fn position<T>(issued: &VecDeque<Pass<T>>, secret: &str) -> Option<usize> {
    let hash = digest(&SHA256, secret.as_bytes());
    issued
        .iter()
        .position(|pass| pass.hash.as_ref() == hash.as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_ends_with_its_use_its_lifetime_or_too_many_others() {
        let passes = Passes::new(Duration::MAX);
        let [first, second, third] = [1, 2, 3].map(|value| passes.issue(value));
        assert_eq!([passes.take(&first), passes.take(&first)], [Some(1), None]);
        for value in 1..MAX_PASSES {
            passes.issue(value);
        }
        assert!(!passes.contains(&second) && passes.contains(&third));

        let expired = Passes::new(Duration::ZERO);
        assert_eq!(expired.take(&expired.issue(())), None);
    }
}
