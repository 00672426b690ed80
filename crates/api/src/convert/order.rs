//! Lists whose order is irrelevant: an update that only reorders them changes nothing.
//!
//! Docker's CLI sorts a service's mounts on every update, whatever the update changes. Docker's daemon then replaces
//! every task of a service that was created with a different order.

use model::ContainerSpec;
use std::collections::HashMap;
use std::hash::Hash;

/// Keeps the order of `current` in the lists of `new` that have the same items.
pub(crate) fn keep_order(new: &mut ContainerSpec, current: &ContainerSpec) {
    keep(&mut new.mounts, &current.mounts);
    keep(&mut new.secrets, &current.secrets);
    keep(&mut new.configs, &current.configs);
    keep(&mut new.secret_env, &current.secret_env);
    keep(&mut new.cap_add, &current.cap_add);
    keep(&mut new.cap_drop, &current.cap_drop);
    keep(&mut new.ulimits, &current.ulimits);
    keep(&mut new.groups, &current.groups);
}

fn keep<T: Eq + Hash + Clone>(new: &mut Vec<T>, current: &[T]) {
    if new.len() != current.len() || new == current {
        return;
    }
    let mut surplus: HashMap<&T, isize> = HashMap::new();
    for (is, was) in new.iter().zip(current) {
        *surplus.entry(is).or_default() += 1;
        *surplus.entry(was).or_default() -= 1;
    }
    if surplus.into_values().all(|count| count == 0) {
        *new = current.to_vec();
    }
}

#[cfg(test)]
mod tests {
    use super::keep;

    #[track_caller]
    fn check(new: &[u8], current: &[u8], kept: &[u8]) {
        let mut new = new.to_vec();
        keep(&mut new, current);
        assert_eq!(new, kept);
    }

    #[test]
    fn only_the_order_is_kept() {
        check(&[2, 1, 3], &[1, 2, 3], &[1, 2, 3]);
        check(&[2, 1, 1], &[1, 2, 1], &[1, 2, 1]);
        check(&[2, 1, 1], &[1, 2, 2], &[2, 1, 1]);
        check(&[2, 1], &[1, 2, 3], &[2, 1]);
        check(&[4, 1, 2], &[1, 2, 3], &[4, 1, 2]);
        check(&[], &[], &[]);
    }
}
