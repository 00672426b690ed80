//! The interval of a protected stack's backups.

use super::swarm::Swarm;
use super::{has, service};

#[test]
fn minutes_are_the_default_and_a_chosen_interval_is_remembered() {
    let (mut swarm, file) = (Swarm::with(&[]), service("db", "named:/data"));
    let every = |swarm: &mut Swarm, flags| {
        swarm.deploy(&file, flags).unwrap();
        swarm
            .label("db", "backup")
            .split(',')
            .next()
            .unwrap()
            .to_owned()
    };
    assert_eq!(every(&mut swarm, "--protect=rounds"), "every=1h");
    for is_news in [true, false] {
        assert_eq!(every(&mut swarm, "--protect=sync"), "every=auto");
        has(&swarm.said, "each minute");
        assert_eq!(swarm.said.contains("Until now"), is_news);
    }
    let facts = &mut swarm.facts.swarm;
    (facts.backups_every, facts.backups_stretched_by) = (900_000_000_000, "uploads".into());
    every(&mut swarm, "");
    has(
        &swarm.said,
        "every 15m0s for now, because minutes would upload",
    );
    for (flags, expected) in [
        ("--backup-every=5m", "every=5m"),
        ("", "every=5m"),
        ("--backup-every=auto", "every=auto"),
        ("--protect=rounds", "every=1h"),
    ] {
        assert_eq!(every(&mut swarm, flags), expected, "{flags}");
    }
    let own =
        "db: {image: i, volumes: ['named:/data'], deploy: {labels: {starling.backup: every=6h}}}";
    swarm.deploy(own, "--backup-every=5m").unwrap();
    assert_eq!(swarm.label("db", "backup"), "every=6h");
}

#[test]
fn a_deploy_after_the_removal_of_a_stack_has_its_options() {
    let mut swarm = Swarm::with(&[]);
    let file = "db: {image: a, volumes: ['named:/data', 'mislabelled:/srv'], ports: ['80:80']}";
    let flags = "--protect=rounds --spread --backup-every=15m --https=db=shop.example.com --accept=db:host-directory";
    swarm.deploy(file, flags).unwrap();
    let before = swarm.spec("db").clone();
    swarm.remove();
    swarm.deploy(file, "").unwrap();
    assert_eq!(*swarm.spec("db"), before);
    swarm.remove();
    swarm.deploy(file, "--protect=false").unwrap();
    assert_eq!(swarm.label("db", "stack.protect"), "");
}
