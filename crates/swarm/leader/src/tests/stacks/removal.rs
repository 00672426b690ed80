//! What stays of a stack after `stack rm`.

use super::guard::{needs, of_file};
use super::writers::{creation, db, swarm_with, with};
use super::*;
use model::stack::StackOptions;
use notation::mounts::PROTECTED_LABEL;
use notation::stack_options::HTTPS_LABEL;

pub(super) fn remove_all(h: &mut Harness) {
    for id in Vec::from_iter(h.store.services_in("shop").map(|it| it.id.clone())) {
        h.execute(Write::RemoveService(id)).unwrap();
    }
    h.execute(request(h, StackAction::Forget)).unwrap();
    h.advance(LONG);
}

fn removed() -> Harness {
    let web = with(app("web", "v1"), HTTPS_LABEL, "shop.example.com:80");
    let mut h = swarm_with(&[db("db", "v1"), with(web, PROTECTED_LABEL, "true")]);
    remove_all(&mut h);
    h
}

fn options(h: &Harness) -> &StackOptions {
    &shop(h).settings.as_ref().unwrap().options
}

#[test]
fn the_options_last_as_long_as_a_claim() {
    let mut h = removed();
    assert_eq!(shop(&h).revisions, []);
    assert_eq!(options(&h).protect.as_deref(), Some("true"));
    assert_eq!(options(&h).https["shop_web"], "shop.example.com:80");
    h.execute(Write::GiveUpClaim("shop_data".into())).unwrap();
    assert_eq!(h.store.stack("shop"), None);
    h.execute(creation(of_file("web"))).unwrap();
}

#[test]
fn the_next_deploy_ends_the_protection_only_if_it_says_so() {
    let mut h = removed();
    let write = deployment(&h, &[mounting(of_file("db"), "shop_data")], &[], None);
    needs(&mut h, Risk::Unprotected, write, "stack shop is protected");
    remove_all(&mut h);
    assert_eq!(*options(&h), StackOptions::default());
}

#[test]
fn a_deploy_that_is_undone_changes_no_option() {
    let mut h = removed();
    let before = options(&h).clone();
    h.agents.get_mut("a").unwrap().missing_image = Some("bad");
    atomic(&mut h, &[db("db", "bad")], &[]);
    h.advance(LONG * 2);
    assert_eq!(images(&h), "");
    remove_all(&mut h);
    assert_eq!(*options(&h), before);
}
