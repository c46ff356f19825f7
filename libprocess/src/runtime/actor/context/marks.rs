//! Mailbox marks: barriers that fire when all earlier messages are done.
//!
//! A message that made a request is done when its reply is handled, so a mark moves behind outstanding replies. It moves
//! only once and ignores piped futures; otherwise an actor that polls forever would never reach it.

use std::time::Duration;

use super::AnyContext;
use crate::runtime::{actor::Exit, mailbox::Mark};

/// Interval at which a mark checks for outstanding replies.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

impl AnyContext<'_> {
    /// Processes a mark. Returns the exit reason if the actor ends here.
    #[cold]
    pub(crate) fn reach(&mut self, mark: Mark) -> Option<Exit> {
        self.rare().marks += 1;
        // Finished requests count too: their replies may be queued behind the mark.
        let has_asked = !self.rare().requests.is_empty();
        if has_asked && !matches!(mark, Mark::Deferred(_)) {
            self.defer(mark);
            return None;
        }
        self.obey(mark)
    }

    fn obey(&mut self, mark: Mark) -> Option<Exit> {
        match mark {
            Mark::Stop(exit) => Some(exit),
            Mark::Reached(reply) => {
                let (_, handled) = self.slot.progress();
                reply.send(handled.saturating_sub(self.rare().marks));
                None
            }
            Mark::Deferred(mark) => self.obey(*mark),
        }
    }

    fn defer(&mut self, mark: Mark) {
        let (open, slot, counter) = (self.rare().requests.clone(), self.slot.arc(), self.counter);
        self.job(Box::pin(async move {
            for request in open {
                while !request.is_done() {
                    slot.head().node.sleep(LOOK_AGAIN).await;
                }
            }
            let _over = slot.mark(counter, Mark::Deferred(Box::new(mark)));
        }));
    }
}
