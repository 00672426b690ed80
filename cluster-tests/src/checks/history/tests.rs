use std::time::Duration;

use super::Outcome::{Done, Refused, Unknown};
use super::{Action, Content, Operation, Outcome, apply, check, unknown_from};
use crate::random::Random;

/// In these tests, 0 stands for an object that does not exist.
fn content(value: u64) -> Content {
    (value != 0).then_some(value)
}

fn during(start: u64, end: u64, action: Action) -> Operation {
    Operation {
        start: Duration::from_secs(start),
        end: Duration::from_secs(end),
        action,
    }
}

fn read(start: u64, end: u64, value: u64) -> Operation {
    during(start, end, Action::Read(content(value)))
}

fn swap(start: u64, end: u64, from: u64, to: u64, outcome: Outcome) -> Operation {
    let (from, to) = (content(from), content(to));
    during(start, end, Action::Swap { from, to, outcome })
}

/// The index of the operation that is rejected, in a history that follows the creation of the value 1.
fn rejected(history: &[Operation]) -> Option<usize> {
    let history = [history, &[swap(0, 1, 0, 1, Done)]].concat();
    check(&history).err().map(|violation| violation.index)
}

#[test]
fn a_read_during_a_write_may_return_either_value() {
    for value in [1, 2] {
        assert_eq!(rejected(&[swap(2, 5, 1, 2, Done), read(3, 4, value)]), None);
    }
}

#[test]
fn a_stale_read_or_a_lost_write_is_rejected() {
    assert_eq!(rejected(&[swap(2, 3, 1, 2, Done), read(4, 5, 1)]), Some(1));
    assert_eq!(rejected(&[read(2, 3, 0)]), Some(0));
    assert_eq!(rejected(&[swap(2, 3, 1, 0, Done), read(4, 5, 1)]), Some(1));
}

#[test]
fn a_value_that_was_read_cannot_be_taken_back() {
    for outcome in [Done, Unknown] {
        let history = [swap(2, 9, 1, 2, outcome), read(3, 4, 2), read(5, 6, 1)];
        assert_eq!(rejected(&history), Some(2));
    }
}

#[test]
fn only_one_of_two_updates_of_a_version_succeeds() {
    let both = |second| [swap(2, 4, 1, 2, Done), swap(3, 5, 1, 3, second)];
    assert_eq!(rejected(&both(Refused)), None);
    assert_eq!(rejected(&both(Done)), Some(1));
}

#[test]
fn a_refusal_needs_a_cause_and_has_no_effect() {
    assert_eq!(rejected(&[swap(2, 3, 1, 2, Refused)]), Some(0));
    let history = [swap(2, 3, 0, 2, Refused), read(4, 5, 2)];
    assert_eq!(rejected(&history), Some(1));
}

#[test]
fn an_unknown_write_takes_effect_late_or_never_but_not_early() {
    let write = swap(4, 5, 1, 2, Unknown);
    assert_eq!(rejected(&[write, read(6, 7, 1)]), None);
    assert_eq!(rejected(&[write, read(6, 7, 1), read(8, 9, 2)]), None);
    assert_eq!(rejected(&[write, read(2, 3, 2)]), Some(1));
}

#[test]
fn a_creation_that_takes_effect_twice_is_rejected() {
    let history = [
        swap(2, 3, 1, 0, Done),
        swap(4, 5, 0, 2, Unknown),
        swap(6, 7, 2, 0, Done),
        read(8, 9, 2),
    ];
    assert_eq!(rejected(&history), Some(3));
}

#[test]
fn many_unknown_outcomes_do_not_multiply_the_states() {
    let mut history = Vec::new();
    for value in 1..=2000 {
        let at = 10 * value;
        history.push(swap(at, at + 1, 0, value, Done));
        history.extend([swap(at + 2, at + 3, value, 0, Unknown); 2]);
        history.push(read(at + 4, at + 5, 0));
    }
    assert_eq!(check(&history), Ok(()));
}

/// The definition, by trying every order.
fn has_an_order(left: &[Operation], content: Content) -> bool {
    let answered = || left.iter().filter(|it| unknown_from(it.action).is_none());
    answered().next().is_none()
        || left.iter().enumerate().any(|(index, first)| {
            let rest = [&left[..index], &left[index + 1..]].concat();
            answered().all(|other| other.end >= first.start)
                && apply(first.action, content).is_some_and(|next| has_an_order(&rest, next))
        })
}

#[test]
fn the_search_agrees_with_trying_every_order() {
    test_support::fuzz(20_000, |seed| {
        let mut random = Random::new(seed);
        let operation = |number: u64| {
            let start = number + random.below(3);
            let (end, value) = (start + random.below(4), random.below(number));
            let outcome = *random.pick(&[Done, Refused, Unknown, Unknown]);
            match random.below(4) {
                0 => read(start, end, value),
                1 => swap(start, end, value, 0, outcome),
                2 => swap(start, end, 0, number, outcome),
                _ => swap(start, end, value, number, outcome),
            }
        };
        let history: Vec<Operation> = (1..=7).map(operation).collect();
        let accepted = check(&history).is_ok();
        assert_eq!(accepted, has_an_order(&history, None), "{history:#?}");
        accepted
    });
}
