use super::*;

const START: Duration = Duration::ZERO;
const MOMENT: Duration = Duration::from_millis(1);

/// A queue whose record 1, which ends catching up, is applied if `has_caught_up`.
fn queue(has_caught_up: bool) -> Queue {
    let mut queue = Queue::new(7, START);
    if has_caught_up {
        queue.push(1, Kind::Completion, true, START, Arc::default());
        queue.applied(1, START);
    }
    queue
}

/// The same with a record 2.
fn with(has_caught_up: bool, kind: Kind, is_catch_up: bool) -> Queue {
    let mut queue = queue(has_caught_up);
    queue.push(2, kind, is_catch_up, START, Arc::default());
    queue
}

#[test]
fn a_standby_has_a_change_once_it_is_applied_but_nothing_until_it_has_caught_up() {
    for has_caught_up in [false, true] {
        let mut queue = with(has_caught_up, Kind::Change, false);
        let unapplied = queue.unapplied().map(Iterator::count);
        assert_eq!(unapplied, has_caught_up.then_some(1));
        assert!(!queue.has(2));
        queue.applied(2, START);
        assert_eq!((queue.has(2), queue.has_stalled), (has_caught_up, false));
        assert_eq!(queue.keeps_up(START), has_caught_up);
        assert_eq!(queue.is_late(START), !has_caught_up);
    }
}

#[test]
fn a_new_connection_ends_only_the_syncs_that_the_standby_has_finished() {
    let mut queue = with(true, Kind::Sync, false);
    queue.push(3, Kind::Sync, false, START, Arc::default());
    queue.resume(2, START);
    queue.applied(3, START);
    assert_eq!([queue.has(2), queue.has(3)], [true, false]);
}

#[test]
fn comparisons_fill_the_window_for_catching_up_although_they_are_small() {
    let (mut queue, last) = (queue(false), WINDOW / (CHUNK / 4));
    for number in 1..=last {
        assert!(queue.has_room());
        queue.push(number, Kind::Comparison, true, START, Arc::default());
    }
    assert!(!queue.has_room());
    queue.applied(last, START);
    assert!(queue.has_room());
}

#[test]
fn a_standby_keeps_up_until_it_lacks_an_old_record_or_a_whole_window() {
    let mut queue = with(true, Kind::Change, false);
    assert!(queue.keeps_up(MOMENT) && !queue.keeps_up(MAX_LAG));
    queue.push(
        3,
        Kind::Change,
        false,
        START,
        vec![0; WINDOW as usize].into(),
    );
    assert!(!queue.keeps_up(MOMENT));
}

#[test]
fn a_standby_that_answers_is_late_only_after_the_longest_delay() {
    let mut queue = with(true, Kind::Change, false);
    queue.applied(1, MAX_DELAY);
    assert!(!queue.is_late(MAX_DELAY) && queue.is_late(MAX_DELAY + MOMENT));
}

#[test]
fn only_the_records_of_writers_show_the_pace_of_a_standby_and_only_after_it_has_caught_up() {
    let late = MAX_DELAY + MOMENT;
    for (has_caught_up, is_catch_up) in [(true, false), (true, true), (false, false)] {
        for kind in [Kind::Change, Kind::Sync] {
            let (mut queue, counts) = (
                with(has_caught_up, kind, is_catch_up),
                has_caught_up && !is_catch_up,
            );
            let case = format!("{has_caught_up} {is_catch_up} {kind:?}");
            assert!(!queue.has_overdue_commit(late), "it is silent: {case}");
            queue.applied(1, late);
            assert_eq!(
                (queue.has_stalled, queue.has_overdue_commit(late)),
                (counts, counts && kind == Kind::Sync),
                "{case}"
            );
            queue.synced(2, late);
            assert_eq!(queue.take_delay(), counts.then_some(late), "{case}");
        }
    }
}

#[test]
fn writers_begin_to_wait_only_for_a_standby_that_answers_and_lacks_no_old_record() {
    for (heard, now, is_awaited) in [
        (MAX_LAG, MAX_LAG, true),
        (START, MAX_LAG, false),
        (MAX_SILENCE, MAX_SILENCE, false),
    ] {
        let mut queue = with(true, Kind::Change, false);
        queue.applied(1, heard);
        assert!(!queue.judge(2, now), "it lacks a change");
        assert_eq!(
            queue.awaited_from.is_some(),
            is_awaited,
            "{heard:?} {now:?}"
        );
        queue.applied(2, now);
        assert!(queue.judge(2, now));
    }
}

#[test]
fn an_empty_queue_frees_the_memory_of_a_burst() {
    let (mut queue, last) = (queue(false), 4 * KEPT_RECORDS as u64);
    for number in 1..=last {
        queue.push(number, Kind::Change, false, START, Arc::default());
    }
    queue.applied(last, START);
    assert!(queue.records.capacity() < 2 * KEPT_RECORDS);
}
