use super::*;

/// Two mappings of marks that allow early answers, with the volumes 1 and 2.
fn marks() -> (Marks, Marks) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("marks");
    let own = Marks::create(&path).unwrap();
    own.allow(true);
    for key in [1, 2] {
        own.add_volume(key).unwrap().set_ready(true);
    }
    (own, Marks::create(&path).unwrap())
}

#[test]
fn a_ticket_waits_for_each_volume_but_for_no_later_mark() {
    let (own, other) = marks();
    assert!(other.ticket().is_empty());
    let [a, b] = [1, 2].map(|key| own.volume(key).unwrap());
    assert!(a.raise_for_answer(5) && b.raise_for_answer(3));
    let ticket = other.ticket();
    assert!(a.raise_for_answer(9));
    a.confirm(5);
    b.confirm(2);
    assert!(!other.is_confirmed(&ticket));
    b.confirm(3);
    assert!(other.is_confirmed(&ticket) && !other.ticket().is_empty());
    assert_eq!([a, b].map(VolumeMark::unconfirmed_answer), [Some(9), None]);
}

#[test]
fn any_doubt_forbids_an_early_answer() {
    let doubts: [fn(&Marks); 5] = [
        |it| it.allow(false),
        Marks::end,
        |it| it.volume(2).unwrap().set_ready(false),
        |it| assert!(it.add_volume(3).is_some()),
        |it| it.set_lifted(it.add_member().unwrap(), true),
    ];
    for doubt in doubts {
        let (own, other) = marks();
        doubt(&other);
        assert!(!own.volume(1).unwrap().raise_for_answer(1));
        assert!(own.ticket().is_empty());
    }
}

#[test]
fn an_unconfirmed_mark_is_neither_removed_nor_confirmed_after_the_end() {
    let (own, other) = marks();
    let volume = own.volume(1).unwrap();
    volume.raise(4);
    assert!(!volume.remove() && own.volume(2).unwrap().remove());
    assert_eq!(Vec::from_iter(other.volumes().map(VolumeMark::key)), [1]);
    assert!(!other.confirm_until(Instant::now() + Duration::from_millis(5)));
    other.end();
    volume.confirm(4);
    assert!(!other.confirm_until(Instant::now() + test_support::DEADLINE));
}

#[test]
fn a_confirmation_wakes_another_mapping() {
    let (own, other) = marks();
    own.volume(1).unwrap().raise(1);
    let (urges, began) = (own.urges().count(), Instant::now());
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| other.confirm_until(began + test_support::DEADLINE));
        own.urges().wait(urges, test_support::DEADLINE);
        own.volume(1).unwrap().confirm(1);
        assert!(waiter.join().unwrap());
    });
    assert!(began.elapsed() < test_support::DEADLINE);
}

#[test]
fn a_caller_that_polls_waits_for_the_confirmation_or_fails_at_the_end() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    let (own, other) = marks();
    let confirm = || {
        let waited = async { tokio::time::timeout(POLL_PAUSES.1, other.confirm()).await };
        runtime.block_on(waited).ok().map(|it| it.is_ok())
    };
    let (volume, urges) = (own.volume(1).unwrap(), own.urges().count());
    assert_eq!((confirm(), own.urges().count()), (Some(true), urges));
    volume.raise(1);
    assert_eq!(confirm(), None);
    assert_ne!(own.urges().count(), urges);
    own.end();
    assert_eq!(confirm(), Some(false));
}

#[test]
fn only_a_new_confirmation_wakes_those_that_wait() {
    let (own, other) = marks();
    own.volume(1).unwrap().confirm(2);
    let count = other.confirmations().count();
    own.volume(1).unwrap().confirm(2);
    assert_eq!(other.confirmations().count(), count);
}

#[test]
fn a_member_is_known_by_its_network_until_it_is_removed() {
    let (own, other) = marks();
    let [first, second] = [7, 8].map(|network| {
        let index = own.add_member().unwrap();
        own.identify(index, network);
        index
    });
    let members = || [0, 7, 8, 9].map(|it| other.has_member(it));
    assert_eq!(members(), [false, true, true, false]);
    assert!(!other.is_lifted());
    own.set_lifted(first, true);
    own.remove_member(first);
    assert_eq!(members(), [false, false, true, false]);
    assert!(!other.is_lifted());
    own.set_lifted(second, true);
    assert!(other.is_lifted());
}

#[test]
fn a_rule_is_demanded_back_only_if_nothing_else_forbids_an_early_answer() {
    for (is_allowed, is_lifted) in [(true, true), (true, false), (false, true)] {
        let (own, other) = marks();
        own.allow(is_allowed);
        own.set_lifted(own.add_member().unwrap(), is_lifted);
        let before = own.demands().count();
        assert_eq!(other.ask_for_early_answer(), is_allowed && !is_lifted);
        assert_eq!(own.demands().count() != before, is_allowed && is_lifted);
    }
}
