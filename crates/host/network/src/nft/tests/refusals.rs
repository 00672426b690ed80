//! The kernel rejects a bad batch as a whole, and the error names the bad part.

use super::lab::Netns;
use crate::nft::batch::replace;
use crate::nft::exchange::{self, exchange};
use crate::nft::expressions::{Family, Verdict, decide, is_family};
use crate::nft::table::{Hook, Table};
use crate::nft::{ContainerRules, Filter, HostRules, NftError};

#[test]
fn a_bad_batch_changes_nothing_and_reports_its_first_error() {
    let netns = Netns::new();
    netns
        .run(|| Filter::default().follow_container(&ContainerRules::default()))
        .unwrap();
    let before = netns.command("nft list ruleset");
    assert!(before.contains("keeps connections"), "{before}");

    let mut table = Table::default();
    table.base_chain("output", "filter", Hook::Output, 0);
    let rule = || [is_family(Family::V4), decide(&Verdict::Jump("nowhere"))];
    table.rule("output", "leads nowhere", rule());
    table.rule("second", "leads nowhere, too", rule());
    let message = replace("starling", &table);
    let error = netns
        .run(|| exchange(&exchange::open()?, &message))
        .unwrap_err()
        .to_string();
    let expected = "the kernel rejected the rule \"leads nowhere\" of chain output: No such file";
    assert!(error.starts_with(expected), "{error}");
    assert_eq!(netns.command("nft list ruleset"), before);
}

#[test]
fn invalid_device_names_are_rejected() {
    for name in ["", "sixteen-letters-", "zero\0"] {
        let rules = HostRules {
            outside: vec![(name.to_owned(), "10.0.0.0/8".parse().unwrap())],
            ..HostRules::default()
        };
        // The name is rejected before anything is sent to the kernel.
        let refused = Netns::new().run(|| Filter::default().follow_host(&rules));
        assert!(matches!(refused, Err(NftError::Device(bad)) if bad == name));
    }
}
