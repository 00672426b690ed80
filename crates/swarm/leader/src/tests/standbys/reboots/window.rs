//! The window.

use super::*;
use crate::reboots::survey::{Survey, Trouble};
use model::reboot::Window;

fn window(cron: &str, seconds: u32) -> RebootWrite {
    RebootWrite::SetWindow(Window {
        cron: cron.into(),
        length: SECOND * seconds,
        options: OPTIONS,
        set_at: None,
    })
}

/// The window has just opened, for the first time. `b` and `c` never stop asking, and `a` has no command.
fn opened(seconds: u32) -> Site {
    let mut site = Site::new();
    site.hosts
        .values_mut()
        .for_each(|host| host.is_needed = true);
    site.host("a").is_allowed = false;
    let minute = (site.s.h.now.0 / 60_000_000_000 + 1) % 60;
    assert_eq!(
        site.ask(window(
            &format!("CRON_TZ=Europe/Berlin {minute} * * * *"),
            seconds
        )),
        ""
    );
    let Action::Sleep(Some(at)) = site.decide() else {
        panic!("it does not wait for the window");
    };
    assert!(reboots::hosts_to_ask(&site.s.h.store, site.s.h.now).is_empty());
    while site.s.h.now < at {
        assert_eq!(site.s.h.store.reboots().run, None);
        site.pass(1);
    }
    site
}

#[test]
fn each_host_that_asks_and_allows_it_reboots_once_in_a_window() {
    let mut site = opened(600);
    site.pass(150);
    assert_eq!((site.ordered.as_str(), site.run().done.len()), ("bc", 2));
    assert_eq!(
        site.decide(),
        Action::Sleep(Some(site.s.h.now + SECOND * 30))
    );
    site.s.h.now = site.s.h.now + SECOND * 3600;
    assert!(matches!(site.decide(), Action::Propose(_)));
    site.hosts
        .values_mut()
        .for_each(|host| host.is_needed = false);
    assert!(matches!(site.decide(), Action::Sleep(Some(_))));
    site.ask(RebootWrite::RemoveWindow);
    assert_eq!(site.decide(), Action::Sleep(None));
}

#[test]
fn no_host_begins_after_the_window_or_after_a_cancellation_in_it() {
    let mut short = opened(10);
    short.pass(100);
    assert_eq!(
        (short.ordered.as_str(), short.run().step),
        ("b", Step::Done)
    );
    let mut canceled = opened(600);
    canceled.ask(RebootWrite::Cancel);
    canceled.pass(40);
    assert_eq!(
        (canceled.ordered.as_str(), canceled.run().step),
        ("", Step::Canceled)
    );
}

#[test]
fn a_failure_closes_the_window_until_it_is_cleared() {
    let mut site = opened(600);
    site.downtime = 70;
    site.fails("it has not returned");
    site.pass(30);
    assert_eq!(site.decide(), Action::Sleep(None));
    assert_eq!(site.ask(RebootWrite::Cancel), "");
    assert!(matches!(site.decide(), Action::Sleep(Some(_))));
    site.s.h.now = site.s.h.now + SECOND * 3600;
    assert!(matches!(site.decide(), Action::Propose(_)));
}

#[test]
fn invalid_requests_are_refused() {
    let mut site = Site::new();
    let begin = |nodes: &[&str], timeout| RebootWrite::Begin {
        nodes: nodes.iter().copied().map(NodeId::from).collect(),
        options: Options { timeout, ..OPTIONS },
    };
    for (write, start) in [
        (window("at night", 60), "--window: \"at night\""),
        (window("@every 1h", 60), "--window needs a time of day"),
        (window(&"*".repeat(257), 60), "--window needs a time of day"),
        (window("@daily", 9), "--window-length must"),
        (begin(&["a"], SECOND), "--timeout must"),
        (begin(&[], OPTIONS.timeout), "name from 1"),
        (begin(&["x"], OPTIONS.timeout), "node x not found"),
    ] {
        let refusal = site.ask(write);
        assert!(refusal.starts_with(start), "{refusal}");
    }
}

#[test]
fn a_host_that_would_be_refused_comes_last() {
    let mut site = opened(600);
    site.host("a").is_allowed = true;
    site.s
        .h
        .start(on(&mounting(&replicated("files", 1), "files", false), "c"));
    site.pass(150);
    assert_eq!(
        (site.ordered.as_str(), site.run().step),
        ("ba", Step::Failed)
    );
}

#[test]
fn data_in_a_bind_stops_the_window_after_the_other_hosts() {
    let mut site = opened(600);
    site.ask(RebootWrite::Cancel);
    site.reach(Step::Canceled);
    let files = super::super::starts::binding(&replicated("files", 1), "/srv/db", false);
    site.s.h.start_on(files, "b");
    site.ask(window("* * * * *", 600));
    site.pass(150);
    assert_eq!(
        (site.ordered.as_str(), site.run().step),
        ("c", Step::Failed)
    );
    assert!(site.run().reason.contains("leave its files in /srv/db"));
}

#[test]
fn a_host_that_cannot_be_rebooted_or_still_asks_after_a_whole_window_needs_a_person() {
    let (mut site, mut survey) = (Site::new(), Survey::default());
    let (since, hour) = (site.s.h.now, SECOND * 3600);
    let mut troubles = |site: &Site, after: Duration| {
        let (view, now) = (&site.s.h.store, site.s.h.now + after);
        let answers = site
            .hosts
            .clone()
            .into_iter()
            .map(|(id, it)| (id, Some(it)));
        survey.note(view.reboots().revision, answers.collect(), now);
        assert_eq!(survey.requests(view).len(), 2);
        let all = survey.troubles(view, now).into_iter();
        Vec::from_iter(all.map(|(node, it)| (node.id.to_string(), it)))
    };
    for node in ["a", "b"] {
        site.host(node).is_needed = true;
    }
    site.host("a").is_allowed = false;
    assert_eq!(troubles(&site, Duration::ZERO), []);
    // The windows before it was set do not count.
    site.s.h.now = since + hour * 5;
    assert_eq!(site.ask(window("0 * * * *", 600)), "");
    let why = "its daemon has no reboot-command";
    let unfit = (
        "a".to_owned(),
        Trouble::Unfit {
            why,
            since: Some(since),
        },
    );
    assert_eq!(troubles(&site, SECOND * 599), std::slice::from_ref(&unfit));
    let passed_over = ("b".to_owned(), Trouble::PassedOver(since));
    assert_eq!(troubles(&site, hour * 2), [unfit.clone(), passed_over]);
    site.host("c").obeyed = "earlier".into();
    assert_eq!(
        troubles(&site, SECOND),
        [unfit, ("c".to_owned(), Trouble::NotRebooted)]
    );
}
