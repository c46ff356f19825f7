//! Released names that have better ones now.

use crate::{Address, Incarnation, Pid};

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "use `Incarnation`")]
pub type Life = Incarnation;

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "use `NodeIncarnation`")]
pub type NodeLife = crate::NodeIncarnation;

impl Address {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `with_incarnation`")]
    pub fn with_life(self, life: Option<Incarnation>) -> Self {
        self.with_incarnation(life)
    }
}

impl<M: 'static> Pid<M> {
    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `incarnation`")]
    pub fn life(&self) -> Option<Incarnation> {
        self.incarnation()
    }

    #[doc(hidden)]
    #[deprecated(since = "0.5.0", note = "use `with_incarnation`")]
    pub fn with_life(&self, life: Option<Incarnation>) -> Self {
        self.with_incarnation(life)
    }
}
