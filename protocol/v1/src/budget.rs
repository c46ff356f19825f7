//! Limits the memory of a decoded message. Two bytes of input can become a struct of several hundred.

use crate::error::Error;
use crate::field::Message;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    limit: usize,
    used: usize,
}

impl Budget {
    pub(crate) const UNLIMITED: Budget = Budget::new(usize::MAX);

    pub(crate) const fn new(limit: usize) -> Budget {
        Budget { limit, used: 0 }
    }

    #[inline]
    pub(crate) fn charge(&mut self, message: &dyn Message) -> Result<(), Error> {
        self.used = self.used.saturating_add(size_of_val(message));
        if self.used > self.limit {
            return Err(Error::new(format!("makes the decoded message larger than {} bytes; split the call", self.limit)));
        }
        Ok(())
    }
}
