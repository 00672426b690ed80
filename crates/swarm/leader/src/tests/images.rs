//! The directory of images, on the state of a running cluster.

use super::*;
use crate::images::{COPIES, Directory, Holdings, NoSources};
use model::Availability;
use model::image::{ImagePin, SHARE_LABEL};
use model::service::RegistryAuth;
use model::task::{Placement, Platform};

const ID: &str = "sha256:1";
const PULLED: &str = "registry/app:1@sha256:d";
const NODES: [&str; 6] = ["m1", "m2", "w1", "w2", "w3", "w4"];

struct Case {
    harness: Harness,
    directory: Directory,
}

/// One replica on this node.
fn on(node: &str, name: &str, change: impl FnOnce(&mut TaskSpec)) -> ServiceSpec {
    changed(&replicated(name, 1), |task| {
        task.placement = Some(Placement {
            constraints: vec![format!("node.id=={node}")],
            ..Placement::default()
        });
        change(task);
    })
}

pub(super) fn pin(id: &str) -> impl FnOnce(&mut TaskSpec) {
    let id = id.to_owned();
    move |task| {
        task.image_pin = Some(ImagePin {
            id,
            ..ImagePin::default()
        });
    }
}

fn pulled(task: &mut TaskSpec) {
    task.container.image = PULLED.into();
}

impl Case {
    /// Every node has reported that it holds nothing.
    fn new() -> Case {
        let with_role = |id: &&str| Node {
            role: match id.starts_with('m') {
                true => Role::Manager,
                false => Role::Worker,
            },
            ..node(id)
        };
        let mut case = Case {
            harness: Harness::with(NODES.iter().map(with_role).collect()),
            directory: Directory::default(),
        };
        for node in NODES {
            case.report(node, &[], &[]);
        }
        case
    }

    fn report(&mut self, node: &str, held: &[(&str, &str)], failed: &[&str]) {
        let holdings = Holdings {
            port: 1,
            held: held.iter().map(|it| (it.0.into(), it.1.into())).collect(),
            failed: failed.iter().map(|it| (*it).to_owned()).collect(),
        };
        self.directory.report(&node.into(), holdings);
    }

    fn holds(&mut self, node: &str) {
        self.report(node, &[(ID, ID)], &[]);
    }

    /// Creates a service whose tasks are assigned, but not started.
    fn assign(&mut self, spec: ServiceSpec) -> ServiceId {
        let id = self.harness.create(spec);
        while self.harness.commit() {}
        id
    }

    fn ordered(&self, image: &str) -> Vec<&'static str> {
        let orders = self.directory.orders(&self.harness.store);
        let is_ordered = |node: &&str| orders.of(&(*node).into()).any(|it| it.0 == image);
        NODES.into_iter().filter(is_ordered).collect()
    }

    /// The ID, then the sources. A partial one has a question mark.
    fn find(&mut self, node: &str, image: &str) -> Result<String, NoSources> {
        let view = &self.harness.store;
        let orders = self.directory.orders(view);
        let (id, sources) = self.directory.find(view, &orders, &node.into(), image)?;
        Ok(sources.iter().fold(id, |all, it| {
            format!("{all} {}{}", it.node, if it.partial { "?" } else { "" })
        }))
    }

    fn may_fetch(&self, node: &str, id: &str) -> bool {
        let view = &self.harness.store;
        let orders = self.directory.orders(view);
        self.directory.may_fetch(view, &orders, &node.into(), id)
    }

    fn is_copied(&self, node: &str) -> bool {
        let view = &self.harness.store;
        self.directory.is_copied(view, &node.into(), ID)
    }
}

#[test]
fn only_a_task_or_an_order_gives_the_right_to_fetch() {
    let mut case = Case::new();
    let id = case.assign(on("w1", "web", pin(ID)));
    case.holds("m1");
    let ordered = case.ordered(ID);
    for node in NODES {
        let is_entitled = node == "w1" || ordered.contains(&node);
        assert_eq!(case.may_fetch(node, ID), is_entitled, "{node}");
        assert_eq!(case.find(node, ID).is_ok(), is_entitled, "{node}");
        assert!(!case.may_fetch(node, "sha256:2"));
    }
    case.harness.execute(Write::RemoveService(id)).unwrap();
    case.harness.settle();
    assert_eq!(case.find("w1", ID), Err(NoSources::NotNeeded));
}

#[test]
fn the_latest_holder_comes_first_and_fetchers_form_no_cycle() {
    let mut case = Case::new();
    case.assign(changed(&spec("web", Mode::Global), pin(ID)));
    case.holds("m1");
    for _ in 0..2 {
        assert_eq!(case.find("w2", ID).unwrap(), "sha256:1 m1");
        assert_eq!(case.find("w1", ID).unwrap(), "sha256:1 m1 w2?");
        assert_eq!(case.find("w3", ID).unwrap(), "sha256:1 m1 w1? w2?");
    }
    case.holds("w2");
    case.holds("m1");
    assert_eq!(case.find("w3", ID).unwrap(), "sha256:1 w2 m1 w1?");
    case.directory.forget(&"w2".into());
    assert_eq!(case.find("w3", ID).unwrap(), "sha256:1 m1 w1?");
}

#[test]
fn nodes_that_ask_together_get_their_places_in_a_binary_tree() {
    let mut case = Case::new();
    case.assign(changed(&spec("web", Mode::Global), pin(ID)));
    for node in &NODES[1..] {
        assert_eq!(case.find(node, ID).unwrap(), ID, "nobody holds it");
    }
    case.holds("m1");
    for (node, sources) in [
        ("w4", "m1 w3? w2? w1?"),
        ("w3", "m1 w2? w1? m2?"),
        ("w2", "m1 w1? m2?"),
        ("w1", "m1 m2?"),
        ("m2", "m1"),
    ] {
        assert_eq!(case.find(node, ID).unwrap(), format!("{ID} {sources}"));
    }
}

#[test]
fn a_new_image_waits_for_its_copies_and_a_replacement_does_not() {
    let mut case = Case::new();
    case.assign(on("m1", "web", pin(ID)));
    assert!(case.ordered(ID).is_empty(), "nobody holds it");
    assert!(!case.is_copied("m1"));
    case.holds("m1");
    let ordered = case.ordered(ID);
    assert_eq!((ordered.len(), ordered[0]), (COPIES - 1, "m2"));
    case.holds("m2");
    assert_eq!(case.ordered(ID), ordered[1..]);
    assert!(!case.is_copied("m1"));
    case.holds(ordered[1]);
    assert!(case.is_copied("m1") && case.ordered(ID).is_empty());

    case.harness.settle();
    case.directory.forget(&"m2".into());
    assert_eq!(case.ordered(ID).len(), 1, "a lost copy is made again");
    assert!(case.is_copied("m1"));
}

#[test]
fn failures_and_silent_nodes_do_not_block_a_deploy() {
    let mut case = Case::new();
    case.assign(on("m1", "web", pin(ID)));
    case.holds("m1");
    case.report("m2", &[], &[ID]);
    let others = case.ordered(ID);
    assert!(others.len() == COPIES - 1 && !others.contains(&"m2"));
    assert!(!case.is_copied("m1"));
    case.report(others[0], &[], &[ID]);
    assert!(case.is_copied("m1"));

    let silent = case.ordered(ID)[0];
    let agent = case.harness.agents.get_mut(&NodeId::from(silent));
    agent.unwrap().silent = true;
    case.harness.advance(Duration::from_secs(30));
    assert!(!case.ordered(ID).contains(&silent));
}

#[test]
fn a_drained_holder_is_replaced_and_a_previous_image_is_kept() {
    let mut case = Case::new();
    let web = case.assign(on("w1", "web", pin(ID)));
    for node in ["m1", "m2", "w1"] {
        case.holds(node);
    }
    let newer = on("w1", "web", pin("sha256:2"));
    case.harness.update(&web, newer).unwrap();
    let id = NodeId::from("m2");
    let node = Arc::clone(case.harness.store.node(&id).unwrap());
    let (version, mut spec) = (node.meta.version, node.spec.clone());
    spec.availability = Availability::Drain;
    let drain = Write::UpdateNode { id, version, spec };
    case.harness.execute(drain).unwrap();
    assert_eq!(case.ordered(ID).len(), 1);
    let listed = case.directory.list(&case.harness.store, None);
    let listed = listed.iter().map(|it| {
        assert_eq!(it.services, ["web"]);
        (it.id.as_str(), it.is_current, it.nodes.len())
    });
    assert_eq!(
        Vec::from_iter(listed),
        [(ID, false, 3), ("sha256:2", true, 0)]
    );
}

#[test]
fn only_managers_pull_copies_and_tell_the_id_of_a_reference() {
    let mut case = Case::new();
    let auth = RegistryAuth("secret".into());
    let mut spec = ServiceSpec {
        registry_auth: Some(auth.clone()),
        ..on("w1", "web", pulled)
    };
    let web = case.assign(spec.clone());
    assert!(case.ordered(PULLED).is_empty(), "it has not run");
    case.harness.settle();
    assert_eq!(case.ordered(PULLED), ["m1", "m2"]);
    let orders = case.directory.orders(&case.harness.store);
    assert_eq!(orders.of(&"m1".into()).next(), Some((PULLED, Some(&auth))));

    case.report("w2", &[(PULLED, "sha256:planted")], &[]);
    assert_eq!(case.find("w1", PULLED), Err(NoSources::UnknownId));
    case.report("m1", &[(PULLED, ID)], &[]);
    assert_eq!(case.find("w1", PULLED).unwrap(), "sha256:1 m1");
    assert!(case.may_fetch("w1", ID) && !case.may_fetch("w1", "sha256:planted"));

    // Naming the image is not enough: this service has never pulled it.
    case.assign(on("w3", "other", pulled));
    assert_eq!(case.find("w3", PULLED), Err(NoSources::NotNeeded));
    assert!(!case.may_fetch("w3", ID));

    spec.labels.insert(SHARE_LABEL.into(), "false".into());
    case.harness.update(&web, spec).unwrap();
    assert!(case.ordered(PULLED).is_empty() && !case.may_fetch("w1", ID));
}

#[test]
fn a_service_keeps_its_right_to_an_image_when_its_tasks_are_gone() {
    let mut case = Case::new();
    let mut spec = on("w1", "web", pulled);
    let web = case.assign(spec.clone());
    case.harness.settle();
    case.directory.note_runs(&case.harness.store);
    spec.mode = replicated("web", 0).mode;
    case.harness.update(&web, spec).unwrap();
    case.harness.settle();
    case.harness.advance(Duration::from_secs(5));
    assert_eq!(case.harness.store.tasks_of_service(&web).count(), 0);
    case.directory.note_runs(&case.harness.store);
    assert_eq!(case.ordered(PULLED), ["m1", "m2"]);
}

#[test]
fn a_pin_keeps_tasks_off_other_platforms() {
    let mut harness = Harness::new(&["a"]);
    let for_arm = |task: &mut TaskSpec| {
        task.image_pin = Some(ImagePin {
            id: ID.into(),
            platform: Platform {
                architecture: "arm64".into(),
                os: "linux".into(),
            },
        });
    };
    let plain = harness.create(replicated("plain", 1));
    let web = harness.create(changed(&replicated("web", 1), for_arm));
    let agent = harness.create(changed(&spec("agent", Mode::Global), for_arm));
    harness.settle();
    let running = [plain, web, agent].map(|id| harness.running(&id).len());
    assert_eq!(running, [1, 0, 0]);
}

#[test]
fn sources_are_other_nodes_that_serve_the_image_or_still_fetch_it() {
    let mut case = Case::new();
    case.assign(on("w1", "one", pin(ID)));
    case.assign(on("w2", "two", pin(ID)));
    case.holds("m1");
    case.holds("m2");
    let held = [(ID.into(), ID.into())].into();
    case.directory.report(
        &"w3".into(),
        Holdings {
            held,
            ..Holdings::default()
        },
    );
    assert_eq!(case.directory.ports()["w3"], 0);
    assert_eq!(case.find("w1", ID).unwrap(), "sha256:1 m2 m1");
    case.holds("w2");
    for (failed, sources) in [(&[][..], "sha256:1 m2 m1 w1?"), (&[ID], "sha256:1 m2 m1")] {
        case.report("w1", &[], failed);
        assert_eq!(case.find("w2", ID).unwrap(), sources);
    }
    let list = |only| case.directory.list(&case.harness.store, Some(only));
    assert!(list("other").is_empty());
    assert_eq!(
        (&*list(ID)[0].name, list(ID)[0].is_pinned),
        ("image:1", true)
    );
}
