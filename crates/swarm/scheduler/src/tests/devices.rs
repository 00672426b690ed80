//! CDI devices, which tasks request by count or by any of their names.

use super::lab::Fixture;
use model::TaskState;

const WAITS: &str = "no suitable node (insufficient resources on 2 nodes): needs";

#[test]
fn a_card_is_given_out_once_under_all_its_names() {
    let mut fixture = Fixture::new("a cards=x,y\nb");
    fixture.service("first", "card=1 card=y", 1..=1);
    fixture.check("first", "1: a y");
    for name in ["1", "y", "all", "7"] {
        let service = format!("by-{name}");
        fixture.service(&service, &format!("card={name}"), 1..=1);
        fixture.check(
            &service,
            &format!("1: {WAITS} the device a.test/gpu={name}"),
        );
    }
    fixture.service("any", "cards=1", 1..=2);
    fixture.check("any", &format!("1: a x\n2: {WAITS} 1 free a.test/gpu"));
}

#[test]
fn all_means_every_card_of_the_node() {
    let mut fixture = Fixture::new("a cards=x,y\nb cards=z");
    fixture.service("train", "card=all", 1..=3);
    let waits = format!("{WAITS} the device a.test/gpu=all");
    fixture.check("train", &format!("1: a x y\n2: b z\n3: {waits}"));
    let over = fixture.state("train1", TaskState::Failed);
    fixture.apply(vec![over]);
    fixture.schedule();
    assert!(fixture.show("train").ends_with("3: a x y"));
}
