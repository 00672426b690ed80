//! Disposable stacks: which ones get a stamp, and which volumes go with them.

use super::claims::{mounting, on};
use super::*;
use model::actor::{Actor, Grant, STACK_LABEL};
use model::container::{MountKind, VolumeOptions};
use model::stack::{DeployedService, StackAction, StackDeploy, StackWrite};
use model::user::{UserAction, UserWrite};
use model::volume::backup::{BACKUP_LABEL, VolumeBackupChange};
use model::volume::copies::{Copies, VolumeCopy};
use model::volume::moves::Pass;
use model::volume::named::{NamedVolume, NamedVolumes};
use model::volume::standby::{Member, STANDBY_LABEL, StandbyChange, Standbys};

const LONG: Duration = Duration::from_secs(60);
const NONE: [&str; 0] = [];

fn grant(stacks: &[&str], disposable: bool) -> Grant {
    Grant {
        disposable,
        ..users::deployer(stacks, &[])
    }
}

fn confirming(mut write: Write, stacks: &[&str]) -> Write {
    if let Write::User(it) = &mut write {
        let UserWrite { confirmed, .. } = &mut **it;
        confirmed.extend(stacks.iter().map(|it| (*it).to_owned()));
    }
    write
}

/// The user `previews`, who is marked, and `team`, who is not. Both have `pr-*`.
fn swarm() -> Harness {
    let mut h = routing::newest(&["a", "b"]);
    h.set_volume_claims(true).unwrap();
    for (name, is_marked) in [("previews", true), ("team", false)] {
        let write = users::create(name, grant(&["pr-*"], is_marked), "ca");
        h.execute(write).unwrap();
    }
    h
}

/// The service `db` of a stack, which declares the volume `data` and asks for its protection.
fn db(stack: &str) -> ServiceSpec {
    let spec = replicated(&format!("{stack}_db"), 1);
    let mut spec = changed(&mounting(&spec, &format!("{stack}_data"), false), |task| {
        task.container.mounts[0].kind = MountKind::Volume(Some(VolumeOptions {
            labels: [(STACK_LABEL.into(), stack.into())].into(),
            ..VolumeOptions::default()
        }));
    });
    for (key, value) in [
        (STACK_LABEL, stack),
        (BACKUP_LABEL, "every=1h"),
        (STANDBY_LABEL, "copies=1"),
    ] {
        spec.labels.insert(key.into(), value.into());
    }
    spec
}

fn of_stack(h: &Harness, name: &str, action: StackAction) -> Write {
    let (after, name) = (h.store.stack(name).map_or(0, |it| it.number()), name.into());
    Write::Stack(StackWrite {
        name,
        after,
        action,
    })
}

fn deployment(h: &Harness, spec: ServiceSpec, timeout: Option<Duration>) -> Write {
    let name = model::stack::of(&spec.labels).unwrap().to_owned();
    let (version, spec) = (0, Arc::new(spec));
    let plan = StackDeploy {
        services: vec![DeployedService { version, spec }],
        timeout,
        ..StackDeploy::default()
    };
    of_stack(h, &name, StackAction::Deploy(plan))
}

/// Sends a write as that user, or as root if there is none.
fn ask(h: &mut Harness, user: &str, write: Write) -> Result<Written, ControlError> {
    let known = h.store.cluster().unwrap().users.named(user);
    let actor = known.map_or_else(Actor::root, |it| Actor::new(&it.name, it.grant.clone()));
    h.last_request += 1;
    let token = RequestToken(h.last_request);
    let request = WriteRequest {
        id: RequestId(h.last_request.into()),
        actor: Arc::new(actor),
        write,
        retry_after: None,
    };
    h.step(Input::Request { token, request });
    h.settle();
    h.replies.remove(&token).expect("a reply")
}

fn deploy(h: &mut Harness, user: &str, spec: ServiceSpec) -> ServiceId {
    let (name, write) = (spec.name.clone(), deployment(h, spec, None));
    ask(h, user, write).unwrap();
    h.advance(LONG);
    h.store.service_by_name(&name).unwrap().id.clone()
}

/// What Docker's `stack rm` does.
fn remove_services(h: &mut Harness, stack: &str) {
    for id in Vec::from_iter(h.store.services_in(stack).map(|it| it.id.clone())) {
        h.execute(Write::RemoveService(id)).unwrap();
    }
    h.advance(LONG);
}

fn remove(h: &mut Harness, stack: &str) {
    remove_services(h, stack);
    let write = of_stack(h, stack, StackAction::Forget);
    ask(h, "root", write).unwrap();
}

fn set_grant(
    h: &mut Harness,
    user: &str,
    grant: Grant,
    confirmed: &[&str],
) -> Result<Written, ControlError> {
    let version = h
        .store
        .cluster()
        .unwrap()
        .users
        .named(user)
        .unwrap()
        .version;
    let write = users::write(user, UserAction::Update { version, grant });
    h.execute(confirming(write, confirmed))
}

fn stamp(h: &Harness, stack: &str) -> Option<String> {
    let stamps = &h.store.cluster().unwrap().users.disposable;
    stamps.get(stack).cloned()
}

/// The node reports these volumes of `pr-1`, each with its stamp.
fn report(h: &mut Harness, node: &str, volumes: &[(&str, &str)]) {
    let named = volumes.iter().map(|&(name, stamp)| NamedVolume {
        name: name.into(),
        stack: "pr-1".into(),
        is_empty: false,
        stamp: stamp.into(),
    });
    let claims = h.store.claims().filter(|it| it.node.as_str() == node);
    let copies = Copies {
        is_reported: true,
        list: claims.map(|claim| VolumeCopy::of(claim)).collect(),
        named: Some(NamedVolumes {
            list: named.collect(),
        }),
    };
    let change = crate::volumes::copies::report(&h.store, &node.into(), &copies);
    h.write(Vec::from_iter(change));
    h.settle();
}

fn orders(h: &Harness) -> Vec<String> {
    let all = crate::volumes::disposable::orders(&h.store).into_iter();
    Vec::from_iter(all.map(|(node, it)| {
        let verb = if it.deletes { "deletes" } else { "keeps" };
        format!("{node} {verb} {}", it.volume)
    }))
}

/// `pr-1` runs on `a`, which has reported its volume. Also returns the stamp.
fn with_preview() -> (Harness, String) {
    let mut h = swarm();
    deploy(&mut h, "previews", on(&db("pr-1"), "a"));
    let stamp = stamp(&h, "pr-1").unwrap();
    report(&mut h, "a", &[("pr-1_data", &stamp), ("pr-1_old", "")]);
    (h, stamp)
}

#[test]
fn only_the_marked_users_new_stacks_are_disposable_and_lose_their_protection() {
    let mut h = swarm();
    for (user, stack, is_disposable) in [
        ("previews", "pr-1", true),
        ("team", "pr-2", false),
        ("root", "pr-3", false),
    ] {
        let id = deploy(&mut h, user, db(stack));
        assert_eq!(h.store.is_disposable(&id), is_disposable, "{stack}");
        let mut mounters = scheduler::all_mounters(&h.store).into_iter();
        let asked = mounters.find(|it| it.service.id == id).unwrap().protection;
        assert_eq!(
            [asked.backup.is_none(), asked.standby.is_none()],
            [is_disposable; 2]
        );
        // A later service does not change what the first has decided.
        let mut web = replicated(&format!("{stack}_web"), 1);
        web.labels.insert(STACK_LABEL.into(), stack.into());
        deploy(&mut h, if is_disposable { "root" } else { "previews" }, web);
        assert_eq!(h.store.is_disposable(&id), is_disposable, "{stack}");
    }
    let request = Write::VolumeBackups(VolumeBackupChange::Request("pr-1_data".into()));
    let refusal = ask(&mut h, "previews", request).unwrap_err().to_string();
    assert!(refusal.contains("disposable stack"), "{refusal}");
}

#[test]
fn existing_stacks_need_a_confirmation_by_name() {
    let mut h = swarm();
    let [shop, _, bank] = ["shop", "show", "bank"].map(|it| deploy(&mut h, "root", db(it)));
    let is_scheduled = |h: &Harness| {
        let backups = &h.store.claim("shop_data").unwrap().backups;
        backups.iter().any(|it| it.policy.every.is_some())
    };
    let create = |confirmed: &[&str]| {
        confirming(users::create("ci", grant(&["sh*"], true), "ca"), confirmed)
    };
    for (confirmed, why) in [
        (&[][..], "--confirm-stack shop,show"),
        (&["shop"], "--confirm-stack show"),
        (&["shop", "show", "bank"], "stack bank cannot be confirmed"),
    ] {
        let refusal = h.execute(create(confirmed)).unwrap_err().to_string();
        assert!(refusal.contains(why), "{refusal}");
    }
    assert!(is_scheduled(&h) && !h.store.is_disposable(&shop));
    h.execute(create(&["shop", "show"])).unwrap();
    h.settle();
    assert!(!is_scheduled(&h) && h.store.is_disposable(&shop));

    assert!(set_grant(&mut h, "ci", grant(&["sh*", "bank"], true), &[]).is_err());
    // A stack that an admin has created since is not in the way of other changes, and stays as it is.
    let shed = deploy(&mut h, "root", db("shed"));
    set_grant(&mut h, "ci", grant(&["sh*", "new"], true), &[]).unwrap();
    assert_eq!(
        [&shop, &shed, &bank].map(|it| h.store.is_disposable(it)),
        [true, false, false]
    );

    set_grant(&mut h, "ci", grant(&["sh*"], false), &[]).unwrap();
    h.settle();
    assert!(is_scheduled(&h) && !h.store.is_disposable(&shop));
}

#[test]
fn only_the_end_of_the_stack_deletes_and_only_what_has_its_stamp() {
    let (mut h, stamp) = with_preview();
    report(&mut h, "b", &[("pr-1_data", "other")]);
    remove_services(&mut h, "pr-1");
    assert!(orders(&h).is_empty() && h.store.claim("pr-1_data").is_some());
    remove(&mut h, "pr-1");
    assert_eq!(orders(&h), ["a deletes pr-1_data"]);
    assert!(h.store.claim("pr-1_data").is_none());
    let last = h.store.audit_records().pop().unwrap();
    assert_eq!(
        [&last.action, &last.object],
        ["volume.dispose", "pr-1_data"]
    );
    report(&mut h, "a", &[]);
    assert_eq!(orders(&h), NONE);
    // This report was on its way.
    report(&mut h, "b", &[("pr-1_cache", &stamp)]);
    assert_eq!(orders(&h), ["b deletes pr-1_cache"]);
}

#[test]
fn the_same_name_waits_for_the_deletion_and_gets_another_stamp_also_under_a_new_leader() {
    let (mut h, old) = with_preview();
    remove(&mut h, "pr-1");
    h.store = Store::restore(h.store.snapshot());
    routing::elect(&mut h);
    for node in ["a", "b"] {
        h.connect(&node.into());
    }
    let id = deploy(&mut h, "previews", db("pr-1"));
    assert_eq!(h.placements(&id), "");
    assert_eq!(orders(&h), ["a deletes pr-1_data"]);
    report(&mut h, "a", &[]);
    h.advance(LONG);
    assert_eq!(h.running(&id).len(), 1);
    let new = stamp(&h, "pr-1").unwrap();
    report(&mut h, "a", &[("pr-1_data", &new)]);
    assert!(new != old && orders(&h).is_empty());
}

#[test]
fn a_node_that_was_down_deletes_its_volume_and_not_the_next_stacks() {
    let (mut h, _) = with_preview();
    h.agents.get_mut("a").unwrap().silent = true;
    h.advance(5 * LONG);
    assert_eq!(h.state("a"), NodeState::Down);
    remove(&mut h, "pr-1");
    assert_eq!(orders(&h), NONE);
    let id = deploy(&mut h, "previews", db("pr-1"));
    assert_eq!(h.placements(&id), "b:1");
    let new = stamp(&h, "pr-1").unwrap();
    report(&mut h, "b", &[("pr-1_data", &new)]);
    h.agents.get_mut("a").unwrap().silent = false;
    h.connect(&"a".into());
    h.advance(LONG);
    assert_eq!(orders(&h), ["a deletes pr-1_data"]);
    assert_eq!(h.store.claim("pr-1_data").unwrap().node.as_str(), "b");
}

#[test]
fn a_volume_that_someone_else_mounts_keeps_its_claim_and_loses_its_stamp() {
    let reader = mounting(&replicated("reader", 0), "pr-1_data", true);
    let templated = mounting(&replicated("pr-1_data", 0), "{{.Service.Name}}", true);
    let mut external = reader.clone();
    external.labels.insert(STACK_LABEL.into(), "pr-1".into());
    let (mut h, _) = with_preview();
    remove(&mut h, "pr-1");
    h.start(external);
    assert_eq!(orders(&h), ["a keeps pr-1_data"]);
    for other in [reader, templated] {
        let (mut h, _) = with_preview();
        h.start(other);
        remove(&mut h, "pr-1");
        assert_eq!(orders(&h), ["a keeps pr-1_data"]);
        assert!(h.store.claim("pr-1_data").is_some());
    }
}

#[test]
fn a_forgotten_stamp_deletes_nothing() {
    let doubts: [fn(&mut Harness); 5] = [
        |h| {
            drop(
                h.execute(users::write("previews", UserAction::Remove))
                    .unwrap(),
            )
        },
        |h| {
            set_grant(h, "previews", grant(&["pr-*"], false), &[]).unwrap();
            set_grant(h, "previews", grant(&["pr-*"], true), &["pr-1"]).unwrap();
        },
        |h| {
            remove(h, "pr-1");
            set_grant(h, "previews", grant(&["pr-2"], true), &[]).unwrap();
        },
        |h| {
            remove_services(h, "pr-1");
            deploy(h, "root", db("pr-1"));
        },
        |h| {
            let service = h.store.service_by_name("pr-1_db").unwrap().clone();
            let mut spec = ServiceSpec::clone(&service.spec);
            spec.labels.insert(STACK_LABEL.into(), "shop".into());
            h.update(&service.id, spec).unwrap();
            remove_services(h, "shop");
        },
    ];
    for (number, doubt) in doubts.into_iter().enumerate() {
        let (mut h, _) = with_preview();
        doubt(&mut h);
        remove(&mut h, "pr-1");
        assert_eq!(orders(&h), NONE, "{number}");
    }
}

#[test]
fn a_failed_first_atomic_deploy_leaves_its_volume_to_stack_rm() {
    let mut h = swarm();
    h.agents.get_mut("a").unwrap().missing_image = Some("bad");
    let bad = changed(&on(&db("pr-1"), "a"), |it| {
        it.container.image = "bad".into()
    });
    let write = deployment(&h, bad, Some(LONG));
    ask(&mut h, "previews", write).unwrap();
    h.advance(3 * LONG);
    assert_eq!(h.store.services().count(), 0);
    report(&mut h, "a", &[]);
    let first = stamp(&h, "pr-1").unwrap();
    report(&mut h, "a", &[("pr-1_data", &first)]);
    assert_eq!(orders(&h), NONE);
    deploy(&mut h, "previews", db("pr-1"));
    assert_eq!(stamp(&h, "pr-1"), Some(first));
    remove(&mut h, "pr-1");
    assert_eq!(orders(&h), ["a deletes pr-1_data"]);
}

#[test]
fn what_if_leaves_out_a_disposable_stack_even_before_its_first_deploy() {
    use crate::what_if::{Facts, answer};
    let (mut h, _) = with_preview();
    let effects = |h: &Harness| {
        let facts = Facts {
            now: h.now,
            limits: Limits::default(),
            voters: Vec::new(),
            standbys: Default::default(),
        };
        let hosts = answer(&h.store, &facts, None).unwrap().hosts.into_iter();
        let effects = hosts.flat_map(|it| it.effects);
        effects.filter(|it| it.name == "pr-1_data").count()
    };
    assert_eq!(effects(&h), 0);
    let warn = |_: &Store, after: &mut Store, plan: &mut model::plan::WritePlan| {
        plan.notes
            .push(after.is_disposable_stack("pr-2").to_string())
    };
    let (own, write) = (grant(&["pr-*"], true), deployment(&h, db("pr-2"), None));
    let limits = Limits::default();
    let plan = crate::plan::plan_as(
        &model::Actor::new("ann", own.clone()),
        |_| Ok(()),
        &warn,
        h.store.clone(),
        h.now,
        &limits,
        write,
    );
    assert!(plan.unwrap().notes.contains(&"true".to_owned()));
    h.start(mounting(&replicated("reader", 1), "pr-1_data", true));
    assert_eq!(effects(&h), 1);
}

#[test]
fn a_move_keeps_the_volume_on_its_source_unless_the_volume_has_returned() {
    let passes = |h: &mut Harness, receiver| {
        for pass in [Pass::First, Pass::Last] {
            h.tell(receiver, "pr-1_data", moves::copied(pass));
        }
    };
    for has_returned in [false, true] {
        let mut h = swarm();
        deploy(&mut h, "previews", db("pr-1"));
        let stamp = stamp(&h, "pr-1").unwrap();
        report(&mut h, "a", &[("pr-1_data", &stamp)]);
        assert_eq!(h.ask_move("pr-1_data", Some("b")), "");
        if has_returned {
            passes(&mut h, "b");
            assert_eq!(h.ask_move("pr-1_data", Some("a")), "");
            passes(&mut h, "a");
            remove(&mut h, "pr-1");
            assert_eq!(orders(&h), ["a deletes pr-1_data"]);
            continue;
        }
        remove(&mut h, "pr-1");
        assert_eq!(orders(&h), ["a keeps pr-1_data"]);
        passes(&mut h, "b");
        h.write(vec![Change::CreateNode(Box::new(node("c")))]);
        report(&mut h, "c", &[("pr-1_data", &stamp)]);
        assert_eq!(orders(&h), ["a keeps pr-1_data", "c deletes pr-1_data"]);
    }
}

#[test]
fn a_volume_is_not_deleted_while_a_failover_needs_its_claim() {
    let (mut h, _) = with_preview();
    let member = Member {
        id: "copy".into(),
        node: "b".into(),
        host: "host-b".into(),
    };
    let set = StandbyChange::Set {
        volume: "pr-1_data".into(),
        mark: h.store.claim("pr-1_data").unwrap().mark.clone(),
        standbys: Box::new(Standbys {
            members: vec![member],
            ..Standbys::default()
        }),
    };
    let begin = StandbyChange::Begin {
        id: "failover".into(),
        standby: "copy".into(),
        is_forced: true,
    };
    h.write(vec![Change::Standbys(set), Change::Standbys(begin)]);
    remove(&mut h, "pr-1");
    assert!(crate::volumes::disposable::claims_to_give_up(&h.store, h.now).is_empty());
    assert_eq!(orders(&h), NONE);
}

#[test]
fn a_restored_swarm_deletes_nothing_while_it_waits_for_its_nodes() {
    let (mut h, _) = with_preview();
    remove(&mut h, "pr-1");
    h.restore(h.store.snapshot());
    assert_eq!(orders(&h), NONE);
    let end = model::backup::RecoveryChange::EndWait;
    h.write(vec![Change::Recovery(end)]);
    assert_eq!(orders(&h), ["a deletes pr-1_data"]);
}

#[test]
fn only_a_disposable_stack_loses_its_variables_with_its_services() {
    let mut h = swarm();
    for (user, stack, stays) in [
        ("previews", "pr-1", false),
        ("team", "pr-2", true),
        ("previews", "pr-3", false),
    ] {
        deploy(&mut h, user, db(stack));
        // Only its claim keeps it then.
        if stack == "pr-3" {
            remove_services(&mut h, stack);
        }
        let edit = model::stack::VariableEdit {
            set: vec![model::stack::StackVariable {
                name: "KEY".into(),
                ..Default::default()
            }],
            remove: Vec::new(),
        };
        let write = of_stack(&h, stack, StackAction::Variables(edit));
        ask(&mut h, user, write).unwrap();
        remove(&mut h, stack);
        let has = h
            .store
            .stack(stack)
            .is_some_and(|it| it.variables.len() == 1);
        assert_eq!(has, stays, "{stack}");
    }
}

#[test]
fn only_a_disposable_writer_is_scaled_to_several_unasked() {
    let mut h = swarm();
    for (user, stack, is_accepted) in [("previews", "pr-1", true), ("team", "pr-2", false)] {
        let id = deploy(&mut h, user, db(stack));
        let mode = Mode::Replicated { replicas: Some(2) };
        let outcome = h.update(&id, ServiceSpec { mode, ..db(stack) });
        assert_eq!(outcome.is_ok(), is_accepted, "{outcome:?}");
    }
}
