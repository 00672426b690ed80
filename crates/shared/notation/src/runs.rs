//! A run of backups saves several volumes at one moment. It is incomplete if it was interrupted between them.

/// The incomplete runs that a restore skips for each volume. After that, newer data is worth more than one moment.
pub const MAX_INCOMPLETE_RUNS: usize = 5;

/// A backup of a volume.
#[derive(Clone, Copy, Debug)]
pub struct Saved<'a, Time> {
    /// The volume's name.
    pub volume: &'a str,
    /// The ID of its run.
    pub run: &'a str,
    /// When it was made.
    pub time: Time,
    /// The other volumes that its run was meant to save.
    pub taken_with: &'a [String],
}

/// The position of a backup whose run was meant to save one of the other volumes too, and has not.
pub fn of_incomplete_run<Time: PartialOrd>(chosen: &[Saved<'_, Time>]) -> Option<usize> {
    chosen.iter().position(|own| {
        chosen.iter().any(|other| {
            own.taken_with.iter().any(|it| it == other.volume)
                && other.run != own.run
                && other.time < own.time
        })
    })
}
