//! A group's per-host state, with constant-time lookup by host number and clearing that skips unmarked hosts.

use crate::class::HostNo;

/// A group's state on one host.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GroupHostState {
    pub(crate) of_service: u32,
    pub(crate) keeps_failing: bool,
    /// The number of tasks that the current search placed on the host.
    pub(crate) taken: u32,
}

/// The hosts on which a group has state. It is reused for the next group, and keeps its slot for each host.
#[derive(Clone, Debug, Default)]
pub(crate) struct Marks {
    /// By host number: the position in `list` plus one, or 0 if the host is unmarked.
    at: Vec<u32>,
    list: Vec<(HostNo, GroupHostState)>,
}

impl Marks {
    pub(crate) fn get(&self, no: HostNo) -> Option<&GroupHostState> {
        let at = self.at.get(no as usize)?.checked_sub(1)?;
        Some(&self.list[at as usize].1)
    }

    pub(crate) fn entry(&mut self, no: HostNo) -> &mut GroupHostState {
        let slot = no as usize;
        if self.at.len() <= slot {
            self.at.resize(slot + 1, 0);
        }
        if self.at[slot] == 0 {
            self.list.push((no, GroupHostState::default()));
            self.at[slot] = u32::try_from(self.list.len()).expect("fewer hosts than 2^32");
        }
        &mut self.list[self.at[slot] as usize - 1].1
    }

    /// Iterates in arbitrary order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (HostNo, &GroupHostState)> {
        self.list.iter().map(|(no, own)| (*no, own))
    }

    /// The number of marked hosts.
    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }

    /// Removes all marks.
    pub(crate) fn clear(&mut self) {
        for (no, _) in &self.list {
            self.at[*no as usize] = 0;
        }
        self.list.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cleared_marks_can_be_set_again() {
        let mut marks = Marks::default();
        marks.entry(7).of_service = 2;
        marks.entry(3).keeps_failing = true;
        marks.entry(7).of_service += 1;
        assert_eq!(marks.len(), 2);
        assert_eq!(marks.get(7).map(|own| own.of_service), Some(3));
        assert!(marks.get(4).is_none() && marks.get(99).is_none());
        marks.clear();
        assert!(marks.get(7).is_none() && marks.iter().next().is_none());
        assert_eq!(marks.entry(7).of_service, 0);
    }
}
