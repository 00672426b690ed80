//! The options and volumes in a stack's object.

use super::removal::remove_all;
use super::writers::{db, swarm_with, with};
use super::*;
use model::stack::{Origin, StackSettings};
use notation::mounts::PROTECTED_LABEL;
use notation::stack_options::BACKUP_EVERY_LABEL;

fn settings(h: &Harness) -> &StackSettings {
    shop(h).settings.as_ref().unwrap()
}

/// Each volume with the services that mount it, such as `data:db,web`.
fn volumes(h: &Harness) -> String {
    let all = settings(h).volumes.iter().map(|volume| {
        let users = Vec::from_iter(volume.mounts.iter().map(|it| &it.service[5..]));
        format!("{}:{}", &volume.name[5..], users.join(","))
    });
    Vec::from_iter(all).join(" ")
}

/// A deploy that leaves `orphan` running.
pub(super) fn leaving(h: &Harness, specs: &[ServiceSpec], orphan: &str) -> Write {
    let mut write = deployment(h, specs, &[], None);
    if let Write::Stack(StackWrite {
        action: StackAction::Deploy(plan),
        ..
    }) = &mut write
    {
        plan.source.orphans.push(format!("shop_{orphan}"));
    }
    write
}

fn with_volume(name: &str, volume: &str) -> ServiceSpec {
    with(mounting(app(name, "v1"), volume), PROTECTED_LABEL, "true")
}

#[test]
fn a_volume_stays_with_its_origin_while_it_has_a_claim() {
    let mut h = swarm_with(&[with_volume("db", "shop_db.at.data")]);
    let origin = Origin::Anonymous {
        service: "shop_db".into(),
        target: "/data".into(),
    };
    assert_eq!(volumes(&h), "db.at.data:db");
    h.execute(update_of(&h, &with_volume("db", "shop_new")))
        .unwrap();
    h.advance(LONG);
    assert_eq!(volumes(&h), "db.at.data: new:db");
    remove_all(&mut h);
    assert_eq!(volumes(&h), "db.at.data: new:");
    assert_eq!(settings(&h).volumes[0].origin, origin);
    h.execute(Write::GiveUpClaim("shop_new".into())).unwrap();
    assert_eq!(volumes(&h), "db.at.data:");
}

#[test]
fn the_volumes_of_a_template_keep_the_stack_too() {
    let mut h = swarm_with(&[with_volume("db", "shop_part-{{.Task.Slot}}")]);
    remove_all(&mut h);
    assert_eq!(volumes(&h), "part-1:");
}

#[test]
fn a_service_that_has_left_the_files_has_no_say_in_the_options() {
    let every = |spec| with(spec, BACKUP_EVERY_LABEL, "15m");
    let stored = |h: &Harness| settings(h).options.backup_every.clone();
    let mut h = swarm_with(&[every(db("db", "v1")), every(with_volume("old", "shop_old"))]);
    h.execute(leaving(&h, &[db("db", "v1")], "old")).unwrap();
    h.advance(LONG);
    assert_eq!(stored(&h), None);
    // A service that somebody adds by hand ends no option.
    h.create(app("tool", "v1"));
    assert!(settings(&h).options.protect.is_some());
    roll_back(&mut h, 1);
    assert_eq!(stored(&h).as_deref(), Some("15m"));
    roll_back(&mut h, 2);
    remove_all(&mut h);
    assert_eq!(stored(&h), None);
}

#[test]
fn the_stacks_of_earlier_releases_get_their_settings_and_keep_their_tasks() {
    let mut h = Harness::new(&["a"]);
    h.set_volume_claims(true).unwrap();
    assert!(!h.store.has(model::Feature::StackSettings));
    deploy(&mut h, &[db("db", "v1"), app("old", "v1")], &[]);
    h.execute(leaving(&h, &[db("db", "v2")], "old")).unwrap();
    h.advance(LONG);
    assert_eq!(shop(&h).settings, None);
    assert!(shop(&h).last().unwrap().source.orphans.is_empty());
    let tasks = h.running(&id(&h, "db"));
    let format = model::Feature::StackSettings.format();
    h.write(vec![Change::RaiseFormat { format }]);
    h.advance(LONG);
    assert_eq!(volumes(&h), "data:db");
    assert_eq!(settings(&h).options.protect.as_deref(), Some("true"));
    assert_eq!(h.running(&id(&h, "db")), tasks);
}
