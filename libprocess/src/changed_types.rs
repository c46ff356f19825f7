//! For tests: one type, as several releases of a program define it.

use serde::{Deserialize, Serialize};

use super::{Conversions, Wire};

/// What the releases have in common.
pub(crate) trait Release: Wire + Sync + std::fmt::Debug {
    fn new(count: u64) -> Self;
    fn count(&self) -> u64;
}

macro_rules! release {
    ($($type:ty),*) => {$(
        impl Release for $type {
            fn new(count: u64) -> Self {
                Self { count, micros: 105_000_000 }
            }

            fn count(&self) -> u64 {
                self.count
            }
        }
    )*};
}

release!(Counted, Swapped<1>, Swapped<2>, Converted, Miscopied);

/// The first release.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.counted", version = 1)]
pub(crate) struct Counted {
    count: u64,
    micros: u64,
}

/// The fields have swapped places, and nothing converts them.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Swapped<const VERSION: u16> {
    micros: u64,
    count: u64,
}

impl<const VERSION: u16> Wire for Swapped<VERSION> {
    const NAME: &'static str = Counted::NAME;
    const VERSION: u16 = VERSION;
}

/// The same change, with conversions. Version 1 cannot express a count of 0.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Converted {
    micros: u64,
    count: u64,
}

impl Wire for Converted {
    const NAME: &'static str = Counted::NAME;
    const VERSION: u16 = 2;

    fn conversions() -> Conversions<Self> {
        let down = |new: Converted| if new.count == 0 { Err(new) } else { Ok(Counted::new(new.count)) };
        Conversions::new().up(|old: Counted| Converted::new(old.count)).down(down)
    }
}

/// Converts from a wrong copy of version 1.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Miscopied {
    micros: u64,
    count: u64,
}

impl Wire for Miscopied {
    const NAME: &'static str = Counted::NAME;
    const VERSION: u16 = 2;

    fn conversions() -> Conversions<Self> {
        Conversions::new().up(|old: Swapped<1>| Miscopied::new(old.count))
    }
}
