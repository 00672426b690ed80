//! `every=auto`, and what a new volume's first backups get.

use super::*;
use model::volume::backup::{Stretch, StretchedBy};

const MINUTE: Duration = Duration::from_secs(60);

fn shop(labels: &[(&str, &str)]) -> Harness {
    let mut h = crate::tests::routing::newest(&["a"]);
    h.set_volume_claims(true).unwrap();
    assert_eq!(h.ask_backups(destination("/backups", false)), "");
    for name in ["rows", "files"] {
        h.start(labeled(writer(name, &[name], labels), &[(STACK, "shop")]));
    }
    h
}

/// Ends the runs of this many minutes. Returns the minute of each, with `+` for each further volume and `r` if it is read back.
fn runs(h: &mut Harness, minutes: u32, stretch: Option<Stretch>) -> String {
    let mut all = Vec::new();
    for minute in 0..minutes {
        while let Some(Order::Volumes {
            volumes,
            reads_back,
            ..
        }) = orders(&h.store).into_values().flatten().next()
        {
            let marks = "+".repeat(volumes.len() - 1) + if reads_back { "r" } else { "" };
            all.push(format!("{minute}{marks}"));
            for (claim, _) in volumes {
                let saved = Some(Saved {
                    id: "a".repeat(64),
                    stretch,
                    ..Saved::default()
                });
                h.tell_backup(&claim.volume, News::Ended { saved, error: None });
            }
        }
        h.skip(MINUTE);
    }
    all.join(" ")
}

#[test]
fn a_stack_is_saved_as_one_each_minute_unless_its_node_reports_a_cost() {
    let mut h = shop(&[(BACKUP_LABEL, "every=auto")]);
    runs(&mut h, 12, None);
    assert_eq!(runs(&mut h, 3, None), "0+ 1+ 2+");
    let stretch = Some(Stretch {
        every: 5 * MINUTE,
        by: StretchedBy::Traffic,
    });
    assert_eq!(runs(&mut h, 10, stretch), "0+ 5+");
    assert_eq!(runs(&mut h, 3, None), "0+ 1+ 2+");

    let mut chosen = shop(&[(BACKUP_LABEL, "every=1m")]);
    runs(&mut chosen, 12, None);
    assert_eq!(runs(&mut chosen, 3, stretch), "0+ 1+ 2+");
    assert_eq!(
        chosen.backups("rows").last_good.unwrap().stretch,
        None,
        "0.6.0 has no such field"
    );
}

#[test]
fn a_new_volume_is_read_back_and_saved_again_after_its_initialization() {
    let mut h = shop(&[HOURLY, (notation::mounts::PROTECTED_LABEL, "true")]);
    let all = runs(&mut h, 71, None);
    assert!(
        all.starts_with("0r ") && all.contains(" 2+r ") && all.ends_with(" 10+ 70+"),
        "{all}"
    );
}
