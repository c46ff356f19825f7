//! Changes the secret of `Web`. That must stop or start nothing, so the model allows nothing for it.
//!
//! The simulated masters have no cluster key, and so no secrets. There, these steps do nothing.

use libprocess::time::secs;

use super::Story;

/// Long enough for a scheduler to act on the removal, if it did.
const ABSENCE_SECONDS: u64 = 10;

impl Story {
    pub(super) fn put_secret(&mut self) {
        let value = format!("put at {:?}", self.world.now());
        if self.world.real().is_some_and(|cluster| cluster.put_secret(&value)) {
            self.note(format!("  {value}"));
        }
    }

    pub(super) async fn remove_secret_for_a_while(&mut self) {
        let Some(value) = self.world.real().and_then(|cluster| cluster.remove_secret()) else { return };
        // No task can start meanwhile, so an update that is under way may fail.
        self.note_fault();
        self.wait(secs(ABSENCE_SECONDS)).await;
        while !self.world.real().is_some_and(|cluster| cluster.put_secret(&value)) {
            self.wait(secs(1)).await;
        }
    }
}
