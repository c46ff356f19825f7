//! The native state of Java objects. A `long` field holds a number and not a pointer, so a stale one is harmless.

use std::{collections::BTreeMap, sync::Arc};

use jni::{Env, objects::JObject};
use parking_lot::Mutex;

use crate::java::{self, Error, Result};

pub(crate) struct Handles<T> {
    /// The last number, and the values.
    table: Mutex<(i64, BTreeMap<i64, Arc<T>>)>,
}

impl<T> Handles<T> {
    pub(crate) const fn new() -> Self {
        Handles { table: Mutex::new((0, BTreeMap::new())) }
    }

    pub(crate) fn insert(&self, value: Arc<T>) -> i64 {
        let (last, values) = &mut *self.table.lock();
        *last += 1;
        values.insert(*last, value);
        *last
    }

    pub(crate) fn attach(&self, env: &mut Env<'_>, object: &JObject<'_>, field: &str, value: Arc<T>) -> Result<()> {
        java::set_long_field(env, object, field, self.insert(value))
    }

    pub(crate) fn get(&self, env: &mut Env<'_>, object: &JObject<'_>, field: &str) -> Result<Arc<T>> {
        let number = java::field(env, object, field, "J")?.j()?;
        let value = self.table.lock().1.get(&number).cloned();
        value.ok_or_else(|| Error::illegal_state("the object was not made by libmesos, or has been finalized"))
    }

    /// Returns `None` for an object whose constructor has failed.
    pub(crate) fn remove(&self, env: &mut Env<'_>, object: &JObject<'_>, field: &str) -> Result<Option<Arc<T>>> {
        let number = java::field(env, object, field, "J")?.j()?;
        Ok(self.table.lock().1.remove(&number))
    }
}
