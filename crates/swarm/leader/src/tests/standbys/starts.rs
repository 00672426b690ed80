//! What the answers of hosts mean for the scheduler, standbys, failovers, moves and dry runs.

use super::*;
use crate::starts::{self, Scope};
use model::container::MountKind;
use model::plan::WritePlan;
use model::service::RegistryAuth;
use model::start::{Answer, Lack, Registry, Verdict};
use model::volume::moves::Phase;

pub(super) const MISSING: &str = "bind source path does not exist: /srv/app.conf";

pub(super) fn binding(spec: &ServiceSpec, source: &str, read_only: bool) -> ServiceSpec {
    changed(&mounting(spec, source, read_only), |task| {
        task.container.mounts.last_mut().unwrap().kind = MountKind::Bind(None);
    })
}

fn complete() -> Answer {
    Answer {
        has_image: true,
        ..Answer::default()
    }
}

pub(super) fn without_file() -> Answer {
    Answer {
        obstacle: MISSING.into(),
        ..complete()
    }
}

pub(super) fn without_image(registry: Registry) -> Answer {
    Answer {
        registry,
        ..Answer::default()
    }
}

pub(super) fn in_doubt() -> Answer {
    Answer {
        doubt: "a share hangs".into(),
        ..complete()
    }
}

impl Harness {
    /// A copy of the state with fresh answers.
    pub(super) fn answered(&self) -> Store {
        let mut store = self.store.clone();
        starts::survey(&mut store, &"c".into(), &|node, question| {
            let agent = Some(&self.agents[node]).filter(|it| !it.silent)?;
            Some(
                agent
                    .answers
                    .get(question.name.as_str())
                    .cloned()
                    .unwrap_or_else(complete),
            )
        });
        store
    }

    /// From now on, each of `nodes` gives this answer about the service.
    pub(super) fn answer(&mut self, nodes: &str, service: &'static str, answer: &Answer) {
        for node in nodes.split(' ') {
            self.agents
                .get_mut(node)
                .unwrap()
                .answers
                .insert(service, answer.clone());
        }
        self.store = self.answered();
    }

    /// Starts a service on `node`, and leaves it free to go elsewhere.
    pub(super) fn start_on(&mut self, spec: ServiceSpec, node: &str) -> ServiceId {
        let id = self.start(on(&spec, node));
        self.update(&id, spec).unwrap();
        self.advance(SECOND * 30);
        id
    }

    fn verdict(&self, id: &ServiceId, node: &str) -> Verdict {
        let (service, node) = (self.service(id), self.store.node(&node.into()).unwrap());
        self.store.can_start(service, service.spec_version, node)
    }

    fn checked_plan(&self, write: Write, answer: fn() -> Answer) -> WritePlan {
        let admin = model::actor::Grant::of(model::actor::UserRole::Admin);
        let review = |before: &Store, after: &mut Store, plan: &mut WritePlan| {
            let inquiries = starts::inquiries_of_plan(after, &"c".into(), &write, plan).into_iter();
            let surveys = inquiries
                .map(|it| it.conclude(after, |_| Some(answer())))
                .collect();
            after.record_surveys(surveys);
            starts::check_plan(before, after, (&admin, &write), plan);
        };
        let (state, limits) = (self.store.clone(), Limits::default());
        crate::plan_as(
            &model::Actor::new("ann", admin.clone()),
            |_| Ok(()),
            &review,
            state,
            self.now,
            &limits,
            write.clone(),
        )
        .unwrap()
    }
}

#[test]
fn a_standby_outlasts_the_upgrade_of_all_hosts_together() {
    let mut s = Swarm::with(AUTO);
    let members = s.state().members.clone();
    s.h.store_as_old(members[0].node.as_str());
    s.pass(5);
    assert_eq!(s.state().members, members);
}

#[test]
fn a_host_that_cannot_be_asked_is_never_a_yes() {
    let mut s = Swarm::with(AUTO);
    assert!(matches!(s.h.verdict(&s.db, "b"), Verdict::NotAsked(_)));
    s.h.agents.get_mut("c").unwrap().silent = true;
    s.h.answer("a", "db", &in_doubt());
    assert_eq!(
        ["a", "b", "c"].map(|node| s.h.verdict(&s.db, node).rank()),
        [2, 0, 2]
    );
}

#[test]
fn an_image_counts_if_the_host_has_it_or_could_get_it() {
    let pin = |task: &mut TaskSpec| task.image_pin = Some(Default::default());
    for (is_pinned, others_have_it, registry, expected) in [
        (false, true, Registry::Has, 0),
        (false, true, Registry::Refuses, 4),
        (false, true, Registry::Fails, 4),
        (false, true, Registry::Slow, 2),
        (true, true, Registry::NotAsked, 0),
        (true, false, Registry::NotAsked, 4),
    ] {
        let mut s = Swarm::with(AUTO);
        let web = replicated("web", 1);
        let web = if is_pinned { changed(&web, pin) } else { web };
        s.h.write(vec![Change::CreateService {
            id: "web".into(),
            spec: web.into(),
        }]);
        s.h.answer(
            if others_have_it { "b" } else { "a b c" },
            "web",
            &without_image(registry),
        );
        assert_eq!(
            s.h.verdict(&"web".into(), "b").rank(),
            expected,
            "{registry:?}"
        );
    }
}

#[test]
fn only_the_leaders_host_gets_the_credentials_and_its_reply_counts_for_all() {
    let mut s = Swarm::with(AUTO);
    let registry_auth = Some(RegistryAuth("secret".into()));
    let web = s.h.start(ServiceSpec {
        registry_auth,
        ..replicated("web", 1)
    });
    let inquiries = starts::inquiries(&s.h.store, &"c".into(), &Scope::All);
    let trusted = inquiries
        .iter()
        .flat_map(|it| it.questions())
        .filter(|it| it.1.registry_auth.is_some());
    assert_eq!(Vec::from_iter(trusted.map(|it| it.0.as_str())), ["c"]);
    s.h.answer("a b c", "web", &without_image(Registry::Refuses));
    assert!(matches!(
        s.h.verdict(&web, "b"),
        Verdict::No(Lack::Image, _)
    ));
    s.h.answer("c", "web", &without_image(Registry::Has));
    assert_eq!(s.h.verdict(&web, "b"), Verdict::Yes);
}

#[test]
fn during_a_canary_each_registry_gets_only_its_own_credentials() {
    let mut s = Swarm::with(AUTO);
    let from = |registry: &str| ServiceSpec {
        registry_auth: Some(RegistryAuth(registry.into())),
        update_canary: 1,
        ..changed(&replicated("web", 3), |task| {
            task.container.image = format!("{registry}/web")
        })
    };
    let web = s.h.start(from("old.test"));
    s.h.update(&web, from("new.test")).unwrap();
    s.pass(10);
    let inquiries = starts::inquiries(&s.h.store, &"c".into(), &Scope::All);
    let questions = inquiries.iter().flat_map(|it| it.questions());
    let sent = questions.filter_map(|(_, it)| {
        Some(format!(
            "{} {}",
            it.registry_auth?.0, it.spec.container.image
        ))
    });
    assert_eq!(
        Vec::from_iter(sent),
        ["old.test old.test/web", "new.test new.test/web"]
    );
}

#[test]
fn a_volume_that_is_only_read_must_have_its_files_elsewhere_unless_it_has_a_claim() {
    let empty = Answer {
        empty: vec!["/0".into()],
        ..complete()
    };
    for (volume, counts) in [("site", true), ("data", false)] {
        let mut s = Swarm::with(AUTO);
        let web =
            s.h.start_on(mounting(&replicated("web", 1), volume, true), "a");
        s.h.answer("b", "web", &empty);
        assert_eq!(
            matches!(s.h.verdict(&web, "b"), Verdict::No(Lack::Files, _)),
            counts
        );
    }
}

#[test]
fn a_directory_that_is_read_or_shared_must_not_be_empty_elsewhere() {
    let empty = Answer {
        empty: vec!["/0".into()],
        ..complete()
    };
    for (read_only, label, counts) in [
        (true, "", true),
        (false, "shared", true),
        (true, "disposable", false),
        (false, "", false),
    ] {
        let mut s = Swarm::with(AUTO);
        let mut spec = binding(&replicated("web", 1), "/srv/site", read_only);
        spec.labels
            .insert(format!("starling.mounts.{label}"), "/0".into());
        let web = s.h.start_on(spec, "b");
        s.h.answer("c", "web", &empty);
        assert_eq!(
            matches!(s.h.verdict(&web, "c"), Verdict::No(Lack::Files, _)),
            counts,
            "{label}"
        );
        s.h.answer("b", "web", &empty);
        assert_eq!(
            s.h.verdict(&web, "c"),
            Verdict::Yes,
            "the task has no files to miss"
        );
    }
}

#[test]
fn a_lost_task_goes_to_a_host_that_has_not_refused_it() {
    for (refusing, expected) in [("a", "c:1"), ("c", "a:1")] {
        let mut s = Swarm::with(AUTO);
        let web = s.h.start_on(replicated("web", 1), "b");
        s.h.answer(refusing, "web", &without_file());
        s.lose("b", 15);
        assert_eq!(s.h.placements(&web), expected);
    }
}

#[test]
fn a_standby_that_cannot_start_the_service_is_replaced_only_by_one_that_can() {
    let mut s = Swarm::with(AUTO);
    s.h.answer("b c", "db", &without_file());
    s.pass(10);
    assert_eq!(s.nodes(), "ab");
    s.h.answer("c", "db", &complete());
    s.pass(10);
    assert_eq!(s.nodes(), "ac");
}

#[test]
fn a_failover_prefers_a_yes_proceeds_on_unknown_and_waits_on_a_no() {
    for (label, nodes, answer, primary) in [
        (",copies=2", "b", in_doubt(), "c"),
        (",copies=2", "c", in_doubt(), "b"),
        ("", "b c", in_doubt(), "b"),
        ("", "b c", without_file(), "a"),
    ] {
        let mut s = Swarm::with(&format!("{AUTO}{label}"));
        s.h.answer(nodes, "db", &answer);
        s.lose("a", 25);
        assert_eq!(s.claim().node.as_str(), primary, "{answer:?}");
        if primary == "a" {
            assert!(
                s.status().obstacle.ends_with(MISSING) && s.fail_over("b", false).contains(MISSING)
            );
            s.h.answer("b", "db", &complete());
            s.pass(5);
            assert_eq!(s.h.placements(&s.db), "b:1");
        }
    }
}

#[test]
fn a_volume_does_not_move_to_a_host_that_has_refused_its_service() {
    let mut s = Swarm::with(AUTO);
    s.h.answer("c", "db", &without_file());
    for receiver in [Some("c"), None] {
        assert!(
            s.h.ask_move("data", receiver)
                .ends_with(&format!("service db cannot start on host-c: {MISSING}"))
        );
    }
}

/// Lets each pass of a move end at once.
fn copy_during(s: &mut Swarm, seconds: u32) {
    for _ in 0..seconds {
        if let Some(moving) = s.claim().moving().cloned() {
            s.h.tell(
                moving.receiver.as_str(),
                "data",
                copied(moving.phase.pass().unwrap()),
            );
        }
        s.pass(1);
    }
}

#[test]
fn a_move_is_undone_once_if_its_tasks_are_rejected_or_keep_crashing() {
    for (crashes, seconds, also_on_source) in
        [(false, 20, false), (true, 70, false), (true, 250, true)]
    {
        let mut s = Swarm::with(AUTO);
        let receiver = s.h.agents.get_mut("c").unwrap();
        (receiver.fails, receiver.missing_image) = (crashes, Some("image:1").filter(|_| !crashes));
        assert_eq!(s.h.ask_move("data", Some("c")), "");
        let first = s.claim().moving().unwrap().id.clone();
        copy_during(&mut s, 2);
        assert_eq!(s.claim().node.as_str(), "c");
        s.h.agents.get_mut("a").unwrap().fails = also_on_source;
        copy_during(&mut s, seconds);
        let last = s.claim().moved.clone().unwrap();
        assert_eq!(
            (last.phase, last.receiver.as_str(), last.undoes.unwrap().id),
            (Phase::Done, "a", first)
        );
        assert_eq!(
            s.h.placements(&s.db),
            if also_on_source { "" } else { "a:1" }
        );
    }
}

#[test]
fn a_move_stands_if_its_task_is_slow_or_was_failing_before() {
    for cause in ["slow", "failing"] {
        let mut s = Swarm::with(AUTO);
        if cause == "failing" {
            s.h.agents.get_mut("a").unwrap().fails = true;
            s.deploy(changed(&labelled(db(1), AUTO), |task| {
                task.container.image = "image:2".into()
            }));
            s.h.update(
                &s.db,
                changed(&labelled(db(1), AUTO), |task| {
                    task.container.image = "image:2".into()
                }),
            )
            .unwrap();
            s.pass(6);
        }
        let receiver = s.h.agents.get_mut("c").unwrap();
        (receiver.is_unhealthy, receiver.fails) = (cause == "slow", true);
        assert_eq!(s.h.ask_move("data", Some("c")), "");
        copy_during(&mut s, 100);
        let last = s.claim().moved.clone().unwrap();
        assert_eq!(
            (last.phase, last.receiver.as_str(), last.undoes),
            (Phase::Done, "c", None),
            "{cause}"
        );
    }
}

#[test]
fn a_dry_run_asks_the_hosts_of_its_new_tasks() {
    let mut s = Swarm::with(AUTO);
    let create = || Write::CreateService(replicated("web", 1).into());
    let outcome = |plan: WritePlan| (plan.fails, plan.notes.join("; "));
    assert_eq!(
        outcome(s.h.checked_plan(create(), complete)),
        (false, String::new())
    );
    let warning = format!("WARNING: service web cannot start on host-b: {MISSING}");
    assert_eq!(
        outcome(s.h.checked_plan(create(), without_file)),
        (true, warning)
    );
    let (fails, notes) = outcome(s.h.checked_plan(create(), || without_image(Registry::Refuses)));
    assert!(!fails && notes.contains("it lacks image image:1"));

    s.h.start_on(binding(&replicated("files", 1), "/srv/db", false), "c");
    let node = s.h.store.node(&"c".into()).unwrap();
    let drain = Write::UpdateNode {
        id: node.id.clone(),
        version: node.meta.version,
        spec: NodeSpec {
            availability: model::Availability::Drain,
            ..node.spec.clone()
        },
    };
    let (fails, notes) = outcome(s.h.checked_plan(drain, || without_image(Registry::Refuses)));
    assert!(
        fails && notes.contains("service files would leave its files in /srv/db behind"),
        "{notes}"
    );
}

#[test]
fn a_huge_service_is_not_asked_about_and_a_settled_one_not_again() {
    let mut s = Swarm::with(AUTO);
    let long = format!("/{}", "x".repeat(2000));
    s.h.start((0..40).fold(replicated("huge", 1), |spec, _| binding(&spec, &long, true)));
    let count = |h: &Harness, scope| starts::inquiries(&h.store, &"c".into(), &scope).len();
    assert_eq!(count(&s.h, Scope::Unanswered), 1);
    s.h.answer("b", "db", &complete());
    assert_eq!(
        [Scope::Unanswered, Scope::Unsettled, Scope::Routine].map(|it| count(&s.h, it)),
        [0, 0, 1]
    );
    s.h.answer("b", "db", &without_file());
    assert_eq!(
        [Scope::Unanswered, Scope::Unsettled].map(|it| count(&s.h, it)),
        [0, 1]
    );
    s.lose("c", 10);
    assert_eq!(count(&s.h, Scope::Unanswered), 1);
}
