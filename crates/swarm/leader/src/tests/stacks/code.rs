//! Rollbacks of only the code, and what the others switch.

use super::*;
use crate::tests::deployers::ask;
use model::stack::switches;

fn code_of(h: &Harness, name: &str, to: Option<u64>) -> Write {
    let id = id(h, name);
    let version = h.service(&id).meta.version;
    Write::RollbackCode { id, version, to }
}

#[test]
fn the_code_returns_without_the_removed_secret_and_the_old_volume() {
    let mut h = start_current();
    let (old, new) = (h.secret("old", 1), h.secret("new", 1));
    let web = |image, id, name| {
        changed(&with_secret(&app("web", image), id, name), |it| {
            it.container.secrets[0].file.name = "password".into()
        })
    };
    let first = [web("v1", &old, "old"), mounting(app("db", "16"), "pg16")];
    let second = [
        web("v2", &new, "new"),
        mounting(app("db", "17"), "pg17"),
        app("added", "v2"),
    ];
    deploy(&mut h, &first, &[]);
    deploy(&mut h, &second, &[]);
    assert_eq!(
        [0, 1]
            .map(|at| switches(&[&second[at]], &first[at]))
            .concat(),
        [
            "service shop_web switches the file password from secret new to secret old, which may no longer be valid",
            "service shop_db switches /data from volume pg17 to volume pg16, and no longer sees the data in volume pg17"
        ]
    );
    assert!(first.iter().all(|it| switches(&[it], it).is_empty()));
    h.execute(removal(&old)).unwrap();
    let whole = request(&h, StackAction::Rollback(1));
    refused(&mut h, whole, "--code-only keeps");
    h.execute(request(&h, StackAction::RollbackCode(1)))
        .unwrap();
    h.advance(LONG);
    assert!(history(&h).ends_with("rollback succeeded"));
    assert_eq!(images(&h), "added=v2 db=17 web=v1");
    assert_eq!(*h.service(&id(&h, "web")).spec, web("v1", &new, "new"));
    h.execute(code_of(&h, "web", None)).unwrap();
    assert_eq!(*h.service(&id(&h, "web")).spec, second[0]);
    h.execute(code_of(&h, "web", Some(1))).unwrap();
    assert_eq!(*h.service(&id(&h, "web")).spec, web("v1", &new, "new"));
    for to in [1, 9] {
        let write = code_of(&h, "web", Some(to));
        refused(&mut h, write, "has no other code there");
    }
}

#[test]
fn a_deployers_earlier_code_gets_nothing_that_an_admin_has_added() {
    let privileged = changed(&app("web", "v2"), |it| it.container.privileged = true);
    for (today, mark) in [
        (mounting(app("web", "v2"), "shop_data"), Some("shop")),
        (privileged, None),
    ] {
        for is_stack in [false, true] {
            let mut h = start_current();
            deploy(&mut h, &[app("web", "v1")], &[]);
            deploy(&mut h, std::slice::from_ref(&today), &[]);
            let write = match is_stack {
                true => request(&h, StackAction::RollbackCode(1)),
                false => code_of(&h, "web", None),
            };
            assert_eq!(ask(&mut h, write).is_ok(), mark.is_some());
            assert_eq!(
                h.service(&id(&h, "web")).spec.task.volumes_of.as_deref(),
                mark
            );
        }
    }
}
