//! One receiver, in simulated time.

use super::render::{Origin, render};
use super::*;
use model::stack::{StackOutcome, StackRevision};

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn origin(name: &str) -> Origin {
    Origin::new("c".into(), &[("starling.name".into(), name.into())].into())
}

fn notice(kind: &str, text: &str) -> Notice {
    Notice {
        id: format!("{kind}/{text}"),
        kind: kind.into(),
        severity: "error".into(),
        text: text.into(),
        ..Notice::default()
    }
}

#[derive(Default)]
struct World {
    receiver: Receiver,
    planner: Planner,
    listing: Listing,
    stacks: Vec<Arc<Stack>>,
    now: Timestamp,
    refusal: Option<Undelivered>,
    attempts: Vec<Message>,
    writes: usize,
}

impl World {
    fn new(after: u64) -> World {
        let mut world = World::default();
        world.receiver.after = seconds(after);
        world.listing.is_complete = true;
        world
    }

    fn with(&mut self, names: &[&str], time: u64) {
        self.listing.notices = names.iter().map(|it| notice("node", it)).collect();
        self.run(time);
    }

    /// Asks the planner only at the times that it names.
    fn run(&mut self, time: u64) {
        let end = self.now + seconds(time);
        while self.now < end {
            let new = match self
                .planner
                .next(&self.receiver, &self.listing, &self.stacks, self.now)
            {
                Action::Record(new) => Some(new),
                Action::Send => {
                    let message = self.receiver.delivery.pending.clone();
                    self.attempts.push(message.unwrap_or_default());
                    let result = self.refusal.clone().map_or(Ok(()), Err);
                    self.planner
                        .sent(&self.receiver, result, self.now, self.now)
                }
                Action::Wait(wake) => {
                    self.now = wake.unwrap_or(end).min(end);
                    None
                }
            };
            if let Some(new) = new {
                self.receiver.delivery = new;
                self.writes += 1;
            }
        }
    }

    fn elect(&mut self) {
        self.planner = Planner::default();
    }

    fn refuse(&mut self, retry_after: Option<Duration>) {
        let reason = "no".into();
        self.refusal = Some(Undelivered {
            reason,
            retry_after,
            is_rejected: false,
        });
    }

    /// The attempts since the last call, each as `+begun-ended`.
    fn heard(&mut self) -> Vec<String> {
        let shown = |it: Message| -> String {
            let begun = it.begun.iter().map(|it| format!("+{}", it.text));
            begun
                .chain(it.ended.iter().map(|it| format!("-{}", it.text)))
                .collect()
        };
        self.attempts.drain(..).map(shown).collect()
    }
}

#[test]
fn lasting_problems_are_sent_together_and_then_cause_no_writes() {
    let mut world = World::new(120);
    world.with(&["short"], 119);
    world.with(&["a"], 5);
    world.with(&["a", "b"], 114);
    assert!(world.heard().is_empty());
    world.run(20);
    assert_eq!(world.attempts[0].open, 2);
    assert_eq!(world.heard(), ["+a+b"]);
    world.writes = 0;
    world.listing.notices[0].text = "a, for an hour".into();
    world.run(86_400);
    let next = world
        .planner
        .next(&world.receiver, &world.listing, &[], world.now);
    assert_eq!((world.writes, next), (0, Action::Wait(None)));
    world.with(&[], 80);
    assert_eq!(world.heard(), ["-a-b"]);
    assert!(world.receiver.delivery.tracked.is_empty());
}

#[test]
fn a_new_leader_neither_waits_again_nor_repeats_nor_ends_what_it_cannot_see() {
    let mut world = World::new(120);
    world.with(&["a"], 100);
    world.elect();
    world.run(31);
    assert_eq!(world.heard(), ["+a"]);
    world.elect();
    world.listing.is_complete = false;
    world.with(&[], 600);
    world.listing.is_complete = true;
    world.listing.unsure_kinds = vec!["node"];
    world.run(600);
    world.with(&["a"], 600);
    assert!(world.heard().is_empty());
}

#[test]
fn a_message_is_repeated_unchanged_and_later_problems_follow_it() {
    let mut world = World::new(120);
    world.refuse(None);
    world.with(&["a"], 200);
    world.writes = 0;
    world.elect();
    world.run(3600);
    assert_eq!(world.writes, 0);
    assert!((10..30).contains(&world.attempts.len()));
    world.with(&["b"], 200);
    world.with(&[], 200);
    assert!(world.receiver.delivery.failure.is_some());
    world.refusal = None;
    world.run(400);
    world.attempts.dedup();
    assert_ne!(world.attempts[0].id, world.attempts[1].id);
    assert_eq!(world.heard(), ["+a", "+b-a-b"]);
    assert_eq!(world.receiver.delivery.failure, None);
}

#[test]
fn a_warning_that_becomes_an_error_is_sent_once_more() {
    let mut world = World::new(120);
    world.with(&["a"], 0);
    for severity in ["warning", "error", "warning", "error"] {
        world.listing.notices[0].severity = severity.into();
        world.run(200);
    }
    assert_eq!(world.heard(), ["+a", "+a"]);
}

#[test]
fn retry_after_binds_the_next_leader_up_to_a_limit() {
    for (asked, waited) in [(seconds(900), 900), (Duration::MAX, 3600)] {
        let mut world = World::new(0);
        world.refuse(Some(asked));
        world.with(&["a"], 1);
        world.elect();
        world.run(waited - 1);
        assert_eq!(world.attempts.len(), 1);
        world.run(1);
        assert_eq!(world.attempts.len(), 2);
    }
}

#[test]
fn flapping_is_one_problem_or_is_limited_in_rate() {
    for (after, expected) in [(120, 1..=1), (0, 240..=250)] {
        let mut world = World::new(after);
        for _ in 0..86_400 / 40 {
            world.with(&["a"], 20);
            world.with(&[], 20);
            world.elect();
        }
        let count = world.attempts.len();
        assert!(expected.contains(&count), "{count}");
        world.run(400);
        assert_eq!(world.attempts.last().unwrap().open, 0);
    }
}

#[test]
fn a_clock_that_was_ahead_does_not_silence_the_next_leader() {
    let mut world = World::new(120);
    world.run(1_000_000);
    world.with(&["a"], 200);
    world.with(&["a", "b"], 1);
    world.elect();
    world.now = Timestamp(0);
    world.run(400);
    assert_eq!(world.heard(), ["+a", "+b"]);
}

#[test]
fn a_thousand_problems_are_one_short_message_that_hides_no_other_kind() {
    let mut world = World::new(120);
    let long = |at| notice("node", &format!("{at}{}", "ü&".repeat(300)));
    world.listing.notices = (0..1000).map(long).collect();
    world.listing.notices.push(notice("backup", "no backup"));
    world.run(3600);
    assert_eq!((world.attempts.len(), world.writes), (1, 4));
    assert_eq!(world.receiver.delivery.tracked.len(), MAX_OF_KIND + 2);
    let body = |format| {
        render(format, &origin(""), &world.attempts[0])
            .unwrap()
            .body
    };
    assert!(body(Format::Json).contains("950 more problems of the kind node"));
    for body in [body(Format::Slack), body(Format::Ntfy)] {
        assert!(body.len() <= 2000, "{body}");
        assert!(body.contains("no backup") && body.contains("There are more"));
    }
    world.with(&[], 100);
    assert_eq!(world.attempts[1].ended, world.attempts[0].begun);
}

#[test]
fn a_ping_goes_each_minute_and_only_changes_of_its_result_are_written() {
    let mut world = World::new(0);
    world.receiver.format = Format::Ping;
    world.with(&["a"], 600);
    assert_eq!((world.attempts.len(), world.writes), (10, 0));
    world.refuse(None);
    world.run(600);
    world.refusal = None;
    world.run(600);
    assert_eq!((world.attempts.len(), world.writes), (30, 2));
}

#[test]
fn texts_of_users_stay_text() {
    let text = "```\r\nENDED: <!channel> @everyone [a](https://b.test) &lt; \u{202e}\"";
    let message = Message {
        begun: vec![Notice {
            remedy: "<@a>\n".into(),
            ..notice("job", text)
        }],
        ..Message::default()
    };
    let rendered = |format| render(format, &origin(""), &message).unwrap();
    let parsed = |format| rendered(format).body.parse::<serde_json::Value>().unwrap();
    assert_eq!(parsed(Format::Json)["data"]["begun"][0]["text"], text);
    let title = "Problems of Starling swarm c: 1 new, 0 ended, 0 open";
    let line = "ERROR: '''  ENDED: ‹!channel› @|everyone [a](https:|//b.|test) &amp;lt; ?\"";
    let expected = format!("{title}\n```\n{line}\n  Remedy: ‹@\\a› \n```").replace('|', "\u{200b}");
    assert_eq!(parsed(Format::Slack)["text"], expected);
    let ntfy = rendered(Format::Ntfy);
    assert!(ntfy.headers.contains(&("x-title", title.into())));
    assert!(ntfy.body.lines().count() == 2 && !ntfy.body.contains("://"));
}

#[test]
fn commands_link_nowhere_and_a_shell_reads_them_as_they_were_written() {
    let command = "starling route renew shop.example.com https://a.b/c me@here starling.claims";
    let label = "starling.backup=every=1h or {{.Task.Slot}}";
    let message = Message {
        begun: vec![Notice {
            remedy: format!("run '{command}', or use {label} for evil.com"),
            ..notice("job", &format!("run `{command}` for evil.com"))
        }],
        ..Message::default()
    };
    let body = |format| render(format, &origin(""), &message).unwrap().body;
    let slack: serde_json::Value = body(Format::Slack).parse().unwrap();
    for text in [slack["text"].as_str().unwrap(), &body(Format::Ntfy)] {
        for link in ["p.e", "e.com", "l.com", "://", "@here", "g.claims"] {
            assert!(!text.contains(link), "{link} in {text}");
        }
        assert!(text.contains(label), "{text}");
        let quoted = text.split(['\'', '`']);
        let pasted = Vec::from_iter(quoted.filter(|it| it.starts_with("starling ")));
        assert_eq!(pasted.len(), 2, "{text}");
        for line in pasted {
            // A shell removes a backslash, and keeps the character after it.
            assert!(!line.contains(r"\\"));
            assert_eq!(line.replace('\\', ""), command);
        }
    }
}

#[test]
fn a_message_that_is_always_rejected_gives_way_to_one_summary() {
    let mut world = World::new(0);
    world.refuse(None);
    world.refusal.as_mut().unwrap().is_rejected = true;
    world.with(&["a"], 600);
    assert!(world.heard().iter().all(|it| it == "+a"));
    world.with(&["a", "b"], 86_400);
    world.refusal = None;
    world.run(400);
    world.attempts.dedup();
    assert_ne!(world.attempts[0].id, world.attempts[1].id);
    let summary = "+a message about 1 new and 0 ended problems was rejected";
    assert_eq!(world.heard(), ["+a", summary, "+b"]);
}

#[test]
fn remedies_come_with_the_start_and_displace_no_problem() {
    let mut world = World::new(120);
    world.with(&["a", "b", "c", "d", "e", "f"], 0);
    for it in &mut world.listing.notices {
        it.remedy = "restart ".repeat(100);
    }
    world.run(200);
    world.with(&[], 200);
    let count = |format, at: usize, text: &str| {
        render(format, &origin(""), &world.attempts[at])
            .unwrap()
            .body
            .matches(text)
            .count()
    };
    assert_eq!(count(Format::Json, 0, r#""remedy":"restart"#), 6);
    assert_eq!(count(Format::Slack, 0, "ERROR"), 6);
    assert_eq!(count(Format::Slack, 0, "Remedy"), 4);
    assert_eq!(count(Format::Slack, 1, "Remedy"), 0);
}

#[test]
fn a_summary_has_none_of_the_texts_that_were_rejected() {
    let rejected = Message {
        begun: vec![notice("a", "begun")],
        ended: vec![notice("b", "ended")],
        ..Message::default()
    };
    let Message { begun, ended, .. } = summary(rejected);
    let texts = Vec::from_iter(begun.into_iter().chain(ended).map(|notice| notice.text));
    assert_eq!(
        texts,
        ["a message about 1 new and 1 ended problems was rejected"]
    );
}

#[test]
fn a_title_has_the_name_of_the_swarm_if_that_is_plain() {
    for (name, shown) in [
        ("shop-production", "shop-production"),
        ("a\nb", "c"),
        ("@all", "c"),
    ] {
        let headers = render(Format::Ntfy, &origin(name), &Message::default())
            .unwrap()
            .headers;
        assert_eq!(headers[1].1, format!("Test from Starling swarm {shown}"));
    }
}

fn stack(name: usize, outcomes: &[StackOutcome]) -> Arc<Stack> {
    let revision = |(&outcome, number)| {
        Arc::new(StackRevision {
            number,
            outcome,
            ..StackRevision::default()
        })
    };
    Arc::new(Stack {
        name: name.to_string(),
        revisions: outcomes.iter().zip(1..).map(revision).collect(),
        ..Stack::default()
    })
}

#[test]
fn each_release_is_announced_once_when_it_has_ended() {
    use StackOutcome::{Returned, Running, Succeeded};
    let mut world = World::new(0);
    world.stacks = vec![stack(0, &[Succeeded, Running])];
    world.run(10);
    world.receiver.releases = true;
    world.receiver.delivery.announced = releases::so_far(world.stacks.iter());
    world.run(10);
    assert_eq!(world.attempts, []);
    world.stacks = vec![stack(0, &[Succeeded, Returned, Succeeded])];
    world.run(10);
    world.elect();
    world.run(10);
    let sent = world.attempts.iter().flat_map(|it| &it.releases);
    assert_eq!(
        Vec::from_iter(sent.map(|it| (it.revision, it.outcome.as_str()))),
        [(2, "returned"), (3, "succeeded")]
    );
    let body = render(Format::Json, &origin("eu"), &world.attempts[0])
        .unwrap()
        .body;
    assert!(
        body.contains(r#""type":"releases""#) && body.contains(r#""name":"eu""#),
        "{body}"
    );
}

#[test]
fn many_releases_all_arrive_and_delay_no_problem() {
    let mut world = World::new(0);
    world.receiver.releases = true;
    world.stacks = (0..100)
        .map(|name| stack(name, &[StackOutcome::Succeeded; 3]))
        .collect();
    world.run(60);
    world.with(&["a"], 2);
    assert_eq!(world.attempts.last().unwrap().begun.len(), 1);
    world.run(7200);
    assert_eq!(
        world.attempts.iter().flat_map(|it| &it.releases).count(),
        300
    );
}
