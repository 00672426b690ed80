//! Going back restores no stop, and ends none.

use super::writers::{db, swarm_with};
use super::*;

fn set_stopped(h: &mut Harness, name: &str, is_stopped: bool) {
    let mut spec = ServiceSpec::clone(&h.service(&id(h, name)).spec);
    spec.set_stopped(is_stopped);
    h.execute(update_of(h, &spec)).unwrap();
    h.advance(LONG);
}

/// The image and the volume of the database's running task.
fn running(h: &mut Harness) -> String {
    h.advance(LONG * 2);
    let tasks = h.running(&id(h, "db")).into_iter();
    String::from_iter(tasks.map(|id| {
        let container = &h.store.task(&id).unwrap().spec.container;
        format!("{} {}", container.image, container.mounts[0].source)
    }))
}

/// A stack whose database is stopped to carry its data to another volume, and the spec with that volume.
fn carried(image: &str) -> (Harness, ServiceSpec) {
    let mut h = swarm_with(&[db("db", "v1")]);
    h.agents.get_mut("a").unwrap().missing_image = Some("bad");
    set_stopped(&mut h, "db", true);
    let next = changed(&db("db", image), |it| {
        it.container.mounts[0].source = "shop_new".into();
    });
    (h, next)
}

#[test]
fn a_failed_deploy_returns_to_the_former_volume_and_runs() {
    let (mut h, next) = carried("bad");
    atomic(&mut h, &[next], &[]);
    assert_eq!(running(&mut h), "v1 shop_data");
}

#[test]
fn a_rollback_by_hand_restores_no_stop() {
    let writes: [fn(&Harness) -> Write; 2] = [
        |h| rollback_of(h, "db"),
        |h| {
            request(
                h,
                StackAction::Rollback(shop(h).rollback_target().unwrap().number),
            )
        },
    ];
    for write in writes {
        let (mut h, next) = carried("v2");
        deploy(&mut h, &[next], &[]);
        h.execute_accepting(&[Risk::OtherVolumes], write(&h))
            .unwrap();
        assert_eq!(running(&mut h), "v1 shop_data");
    }
    // A restore stops and starts its services in the same way.
    let (mut h, _) = carried("v2");
    set_stopped(&mut h, "db", false);
    h.execute(rollback_of(&h, "db")).unwrap();
    assert_eq!(running(&mut h), "v1 shop_data");
}

#[test]
fn a_stop_lasts_through_the_rollback_of_its_stack() {
    let mut h = swarm_with(&[db("db", "v1")]);
    deploy(&mut h, &[db("db", "v2")], &[]);
    set_stopped(&mut h, "db", true);
    roll_back(&mut h, 1);
    assert_eq!((running(&mut h), images(&h)), ("".into(), "db=v1".into()));
    set_stopped(&mut h, "db", false);
    assert_eq!(running(&mut h), "v1 shop_data");
}

#[test]
fn a_stopped_service_that_a_failed_deploy_has_pruned_returns_stopped() {
    let (mut h, _) = carried("v2");
    atomic(&mut h, &[db("next", "bad")], &["db"]);
    assert_eq!((running(&mut h), images(&h)), ("".into(), "db=v1".into()));
}
