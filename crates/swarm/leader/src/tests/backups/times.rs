//! Clocks that were ahead, and what else makes a backup of the swarm due.

use super::*;
use model::backup::{BackupChange, Backups, Recovery, Run, Schedule, Setup};
use model::service::HostWait;
use model::volume::backup::KeyBytes;

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

impl Harness {
    /// A leader whose clock is a year behind that of the last one takes over.
    fn correct_clock(&mut self) {
        self.now = self.now - YEAR;
        self.step(Input::LostLeadership);
        self.step(Input::BecameLeader);
        let connected = self.agents.iter().filter(|(_, agent)| !agent.silent);
        for node in Vec::from_iter(connected.map(|it| it.0.clone())) {
            self.connect(&node);
        }
        self.settle();
    }

    fn of_swarm(&self) -> Backups {
        self.store.cluster().unwrap().backups.clone()
    }

    fn schedule_hourly(&mut self, paused: bool) {
        let schedule = Box::new(Schedule {
            every: HOUR,
            paused,
            ..Schedule::default()
        });
        self.write(vec![Change::Backup(BackupChange::SetSchedule(schedule))]);
    }

    fn swarm_is_backed_up(&mut self, at: Timestamp) {
        self.write(vec![Change::Backup(BackupChange::Ran(Run {
            due: self.of_swarm().due,
            at,
            file: "file".into(),
            ..Run::default()
        }))]);
        self.settle();
    }
}

#[test]
fn a_volume_whose_backup_is_dated_in_the_future_is_backed_up_at_once() {
    let mut h = harness();
    h.skip(YEAR);
    h.start(writer("db", &["data"], &[HOURLY]));
    h.tell_backup("data", stored());
    assert_eq!(h.backup_phase("data"), None);
    h.correct_clock();
    assert!(h.backups("data").is_overdue(h.now));
    h.tell_backup("data", stored());
    assert!(!h.backups("data").is_overdue(h.now));
}

#[test]
fn a_restart_delay_from_a_clock_that_was_ahead_ends() {
    let mut h = harness();
    h.skip(YEAR);
    let id = h.start(replicated("web", 1));
    let task = h.running(&id).pop_first().unwrap();
    let status = TaskStatus::new(TaskState::Failed, h.now, "crashed");
    h.write(vec![Change::SetTaskStatus { id: task, status }]);
    h.settle();
    assert_eq!(h.running(&id).len(), 0);
    h.correct_clock();
    assert_eq!(h.running(&id).len(), 1);
    assert!(!h.store.has_future_times(h.now));
}

#[test]
fn waits_for_a_host_and_for_a_backup_count_from_the_correction() {
    let mut h = harness();
    h.skip(YEAR);
    let mut spec = writer("db", &["data"], &[HOURLY]);
    spec.host_wait = Some(HostWait::For(HOUR));
    h.start(spec);
    h.cut_off("a");
    let changed = h.store.claim("data").unwrap().meta.changed;
    h.correct_clock();
    assert_eq!(h.store.node(&"a".into()).unwrap().status.since, h.now);
    assert_eq!(h.backups("data").run.unwrap().since, h.now);
    h.advance(DOWN_LIMIT + SECOND);
    assert_eq!(h.backup_phase("data"), None);
    assert_eq!(h.store.claim("data").unwrap().meta.changed, changed);
}

#[test]
fn the_wait_of_a_restore_that_began_in_the_future_begins_again() {
    let mut h = harness();
    h.skip(YEAR);
    let mut state = h.store.snapshot();
    let own = Arc::make_mut(&mut state.nodes[0]);
    own.meta.created_at = h.now;
    own.manager = Some(model::node::ManagerStatus {
        raft_id: 1,
        addr: String::new(),
    });
    let cluster = Arc::make_mut(state.cluster.as_mut().unwrap());
    cluster.backups.recovery = Some(Recovery {
        unheard: ["b".into()].into(),
        awaited: ["b".into()].into(),
        wait_until: h.now + HOUR,
        ..Recovery::default()
    });
    h.store = Store::restore(state);
    h.correct_clock();
    assert_eq!(h.store.recovery().unwrap().wait_until, h.now + HOUR);
}

#[test]
fn the_swarm_is_backed_up_once_a_wall_clock_that_was_ahead_is_corrected() {
    let mut h = harness();
    h.schedule_hourly(false);
    let ahead = h.now + YEAR;
    h.leader.follow_wall_clock(h.now, ahead, &h.store);
    h.swarm_is_backed_up(ahead);
    h.advance(SECOND);
    assert_eq!(
        h.of_swarm().due,
        ahead + HOUR,
        "backups would displace all others"
    );
    h.leader.follow_wall_clock(h.now, h.now, &h.store);
    h.step(Input::Tick);
    h.settle();
    assert_eq!(h.of_swarm().due, h.now);
    h.swarm_is_backed_up(h.now);
    assert_eq!(h.of_swarm().due, h.now + HOUR);
}

#[test]
fn another_destination_outdates_the_backup_of_the_swarm() {
    let mut h = harness();
    h.schedule_hourly(false);
    for (change, outdates) in [
        (destination("/backups", false), false),
        (destination("/new", false), true),
        (VolumeBackupChange::RemoveDestination, true),
    ] {
        h.swarm_is_backed_up(h.now);
        h.advance(SECOND);
        assert_eq!(h.ask_backups(change), "");
        let backups = h.of_swarm();
        assert_eq!(
            (backups.due == h.now, backups.predates_destination),
            (outdates, outdates)
        );
    }
    h.swarm_is_backed_up(h.now);
    assert!(!h.of_swarm().predates_destination);
    h.schedule_hourly(true);
    h.ask_backups(destination("/clone", false));
    assert_eq!(h.of_swarm().active_schedule(), None, "a clone stays paused");
}

fn set_up() -> Write {
    Write::Backup(BackupChange::SetUp(Box::new(Setup {
        destination: Destination::default(),
        state_key: KeyBytes(vec![1]),
        every: HOUR,
    })))
}

#[test]
fn a_setup_replaces_a_schedule_with_keys_of_age() {
    let mut h = harness();
    h.schedule_hourly(false);
    h.execute(set_up()).unwrap();
    let backups = h.of_swarm();
    assert!(backups.use_destination() && backups.running_since(h.now).is_some());
}

#[test]
fn a_state_in_the_destination_is_due_after_a_deploy_and_ends_with_the_destination() {
    let mut h = harness();
    h.execute(set_up()).unwrap();
    let deploy = |h: &mut Harness| {
        h.advance(SECOND);
        h.execute(Write::Backup(BackupChange::Deployed)).unwrap();
        h.of_swarm().due
    };
    assert_eq!(
        h.of_swarm().due,
        deploy(&mut h),
        "the run in progress counts"
    );
    h.swarm_is_backed_up(h.now);
    assert_eq!(deploy(&mut h), h.now);

    assert!(
        h.ask_backups(destination("/new", false))
            .contains("change both")
    );
    assert_eq!(h.ask_backups(VolumeBackupChange::RemoveDestination), "");
    let backups = h.of_swarm();
    assert_eq!(
        (backups.schedule, backups.predates_destination),
        (None, false)
    );
}
