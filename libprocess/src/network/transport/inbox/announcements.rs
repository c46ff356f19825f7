//! Announcements of oversized messages, one at a time per channel.
//!
//! They use the control lane, which can overtake the bulk lane. So one may have to wait until its channel is open and the
//! previously admitted message has started.

use std::collections::BTreeMap;

use super::{Unexpected, reading::CHANNELS_MAX};

/// A channel's active announcement.
struct Announced {
    bytes: u64,
    /// The admission id, once admitted.
    admitted: Option<u64>,
}

#[derive(Default)]
pub(super) struct Announcements {
    announced: BTreeMap<u32, Announced>,
    /// The sizes of deferred announcements, by channel.
    later: BTreeMap<u32, u64>,
}

impl Announcements {
    /// Records an announcement. Returns true if it is active, and false if it is deferred.
    pub(super) fn announcement(&mut self, channel: u32, bytes: u64, is_open: bool) -> Result<bool, Unexpected> {
        let before = self.announced.get(&channel);
        if before.is_none() && is_open {
            self.announced.insert(channel, Announced { bytes, admitted: None });
            return Ok(true);
        }
        let may_follow = before.is_none_or(|before| before.admitted.is_some());
        if !may_follow || self.later.len() >= CHANNELS_MAX || self.later.insert(channel, bytes).is_some() {
            return Err(Unexpected("more than one oversized message announced on a channel"));
        }
        Ok(false)
    }

    /// Takes the channel's deferred announcement, if any.
    pub(super) fn next(&mut self, channel: u32) -> Option<u64> {
        if self.later.is_empty() { None } else { self.later.remove(&channel) }
    }

    pub(super) fn admit(&mut self, channel: u32, id: u64) {
        if let Some(announced) = self.announced.get_mut(&channel) {
            announced.admitted = Some(id);
        }
    }

    /// Consumes the admission when an oversized message starts, and returns its id.
    pub(super) fn begin(&mut self, channel: u32, bytes: u64) -> Result<u64, Unexpected> {
        let announced = self.announced.remove(&channel).filter(|announced| bytes <= announced.bytes);
        announced.and_then(|announced| announced.admitted).ok_or(Unexpected("oversized message sent without admission"))
    }

    /// Whether any channel before `below` has a pending announcement.
    pub(super) fn any_below(&self, below: u32) -> bool {
        self.announced.range(..below).next().is_some() || self.later.range(..below).next().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_admission_admits_one_message_and_no_larger_one() {
        let mut announcements = Announcements::default();
        assert!(announcements.begin(1, 5).is_err(), "nobody asked");
        assert_eq!(announcements.announcement(1, 5, true).ok(), Some(true));
        announcements.admit(1, 7);
        assert_eq!(announcements.begin(1, 5).ok(), Some(7));
        assert!(announcements.begin(1, 5).is_err(), "it is used up");
        assert_eq!(announcements.announcement(1, 5, true).ok(), Some(true));
        assert!(announcements.any_below(2) && !announcements.any_below(1));
        announcements.admit(1, 8);
        assert!(announcements.begin(1, 6).is_err());
    }

    #[test]
    fn a_wish_waits_for_its_channel_and_a_second_one_for_the_first() {
        let mut announcements = Announcements::default();
        assert_eq!(announcements.announcement(1, 5, false).ok(), Some(false));
        assert!(announcements.announcement(1, 5, false).is_err());
        assert_eq!(announcements.next(1), Some(5));
        assert_eq!(announcements.announcement(1, 5, true).ok(), Some(true));
        assert!(announcements.announcement(1, 6, true).is_err(), "not before the first is admitted");
        announcements.admit(1, 7);
        assert_eq!(announcements.announcement(1, 6, true).ok(), Some(false));
        assert!(announcements.announcement(1, 6, true).is_err());
    }
}
