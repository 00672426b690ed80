//! The order to store pinned images.

use super::*;
use crate::images::{Directory, Holdings};
use crate::tests::images::pin;
use crate::volumes::backups::images::{CHECK_PERIOD, ImageBackups, MIN_CHECK_PAUSE, Next};
use model::volume::backup::IMAGES_REPOSITORY;

/// The images `1` and `2` are pinned, and the leader is on `b`.
struct Case {
    h: Harness,
    directory: Directory,
    images: ImageBackups,
}

impl Case {
    fn new(holders: &[(&str, &str)]) -> Case {
        let (mut h, mut directory) = (harness(), Directory::default());
        for id in ["1", "2"] {
            let spec = Arc::new(changed(&replicated(&format!("s{id}"), 0), pin(id)));
            h.write(vec![Change::CreateService {
                id: id.into(),
                spec,
            }]);
        }
        for (node, id) in holders {
            let holdings = Holdings {
                held: [((*id).into(), (*id).into())].into(),
                ..Holdings::default()
            };
            directory.report(&(*node).into(), holdings);
        }
        let images = ImageBackups::default();
        Case {
            h,
            directory,
            images,
        }
    }

    fn decide(&mut self) -> Next {
        let (h, own) = (&mut self.h, NodeId::from("b"));
        (self.images).decide(&h.store, &self.directory, &own, h.now, &mut h.ids)
    }

    /// The node that has the order after a decision, or an empty text.
    fn ordered(&mut self) -> String {
        self.decide();
        let order = crate::volumes::backups::active_destination(&self.h.store)
            .and_then(|it| self.images.order(it));
        order.map(|it| it.0.to_string()).unwrap_or_default()
    }

    fn finish(&mut self, saved: &[&str], error: &str) {
        let view = &self.h.store;
        let destination = crate::volumes::backups::active_destination(view).unwrap();
        let Some((node, Order::Images { id, .. })) = self.images.order(destination) else {
            panic!("no order");
        };
        let (images, error) = (
            saved.iter().map(|it| (*it).into()).collect(),
            (!error.is_empty()).then(|| error.into()),
        );
        let told = Report {
            id: id.clone(),
            volume: IMAGES_REPOSITORY.into(),
            news: News::Images { images, error },
        };
        let of_other = (self.images).report(view, self.h.now, &"c".into(), told.clone());
        assert_eq!(of_other, Err(NotOrdered));
        let change = self.images.report(view, self.h.now, &node, told);
        self.h.write(vec![change.unwrap().unwrap()]);
        self.images.end(&id);
    }
}

#[test]
fn each_holder_stores_its_images_and_the_leaders_node_comes_first() {
    let mut case = Case::new(&[("a", "1"), ("b", "2")]);
    assert_eq!(case.ordered(), "b");
    case.finish(&["2"], "");
    assert_eq!(case.ordered(), "a");
    case.finish(&["1", "2", "unpinned"], "");
    assert_eq!(case.decide(), Next::Wait(Some(case.h.now + CHECK_PERIOD)));
    let state = &case.h.store.cluster().unwrap().volume_backups;
    assert_eq!((state.images.len(), &state.images_failure), (2, &None));
}

#[test]
fn an_image_that_no_suitable_node_has_causes_no_order() {
    let mut case = Case::new(&[("a", "1"), ("c", "2")]);
    case.h.cut_off("c");
    assert_eq!(case.ordered(), "a");
    case.finish(&["1"], "");
    assert_eq!(case.decide(), Next::Wait(Some(case.h.now + CHECK_PERIOD)));
    case.h.ask_backups(destination("/other", true));
    assert_eq!(case.ordered(), "");
    case.h.ask_backups(destination("/other", false));
    assert_eq!(case.ordered(), "a");
}

#[test]
fn failures_lengthen_the_pause_and_change_the_node() {
    let mut case = Case::new(&[("a", "1"), ("b", "1")]);
    for (node, seconds) in [("b", 60), ("a", 120), ("b", 240)] {
        assert_eq!(case.ordered(), node);
        // Even without a reason, this has failed.
        case.finish(&[], "");
        let retry_at = case.h.now + SECOND * seconds;
        assert_eq!(case.decide(), Next::Wait(Some(retry_at)));
        case.h.skip(SECOND * seconds);
    }
    assert_eq!(case.ordered(), "a");
    case.h.skip(STALL_LIMIT);
    assert!(matches!(case.decide(), Next::Fail(..)));
}

#[test]
fn holders_with_separate_directories_do_not_take_turns_without_a_pause() {
    let mut case = Case::new(&[("a", "1"), ("b", "2")]);
    case.decide();
    case.finish(&["2"], "");
    case.decide();
    case.finish(&["1"], "");
    assert_eq!(case.ordered(), "");
}

#[test]
fn images_that_the_destination_has_lost_are_stored_again() {
    let mut case = Case::new(&[("a", "1"), ("b", "2")]);
    case.decide();
    case.finish(&["1", "2"], "");
    case.h.skip(CHECK_PERIOD - SECOND);
    assert_eq!(case.ordered(), "");
    case.h.skip(SECOND);
    assert_eq!(case.ordered(), "b");
    case.finish(&["1", "2"], "");

    // A backup of a volume brings the check forward, and that finds an emptied destination.
    case.h.skip(MIN_CHECK_PAUSE);
    assert_eq!(case.ordered(), "");
    case.h.start(writer("db", &["data"], &[HOURLY]));
    case.h.tell_backup("data", stored());
    assert_eq!(case.ordered(), "b");
    case.finish(&["2"], "");
    let state = &case.h.store.cluster().unwrap().volume_backups;
    let failure = state.images_failure.clone().unwrap();
    assert_eq!(failure.error, "the repository lacks image 1".into());
    case.h.skip(failure.retry_delay());
    assert_eq!(case.ordered(), "a");

    // That backup brings no further check forward.
    case.finish(&["1", "2"], "");
    assert_eq!(case.decide(), Next::Wait(Some(case.h.now + CHECK_PERIOD)));
}

#[test]
fn damage_is_a_failure_until_a_repair_even_if_an_image_is_nowhere() {
    let mut case = Case::new(&[("a", "1")]);
    let state = |case: &Case| {
        let state = case.h.store.cluster().unwrap().volume_backups.clone();
        let error = state.images_failure.map(|it| it.error.to_string());
        (state.images.len(), error.unwrap_or_default())
    };
    case.decide();
    case.finish(&["1"], "a pack is missing");
    assert_eq!(state(&case), (1, "a pack is missing".into()));
    for damage in ["", "a check has failed"] {
        let checked = VolumeBackupChange::Checked {
            volume: IMAGES_REPOSITORY.into(),
            damage: (!damage.is_empty()).then(|| damage.into()),
        };
        assert_eq!(case.h.ask_backups(checked), "");
        assert_eq!(state(&case), (1, damage.into()));
    }
}
