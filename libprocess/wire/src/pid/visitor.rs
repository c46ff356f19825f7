//! Deserialises a PID, for the codec and for the tracer of layouts.

use std::{
    any::Any,
    fmt,
    sync::Arc,
    task::{Context, Poll},
};

use serde::{Deserialize, Deserializer, de};

use super::{AnyRoute, Pid, Route, Runtime};
use crate::{Address, AskError, Incarnation, Scope, layout::tracer, reply::json, scope};

/// Finds the route to an address.
type Resolve<M> = fn(&dyn Scope, Address) -> Pid<M>;

pub(super) fn deserialize<'de, D: Deserializer<'de>, M: 'static>(input: D, resolve: Resolve<M>) -> Result<Pid<M>, D::Error> {
    input.deserialize_newtype_struct(tracer::PID, PidVisitor(resolve))
}

struct PidVisitor<M>(Resolve<M>);

impl<'de, M: 'static> de::Visitor<'de> for PidVisitor<M> {
    type Value = Pid<M>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a PID")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<Pid<M>, D::Error> {
        // The caller could make the actor send to any other, with the node's rights.
        if deserializer.is_human_readable() && json::is_active() {
            return Err(de::Error::custom("a message from JSON cannot hold a Pid"));
        }
        let address = Address::deserialize(deserializer)?;
        let scope = scope::current().map_err(de::Error::custom)?;
        Ok(self.0(&*scope, address))
    }

    fn visit_none<E>(self) -> Result<Pid<M>, E> {
        Ok(Pid::from_route(Arc::new(Placeholder)))
    }
}

/// The route of a PID in a value that the tracer builds and drops.
struct Placeholder;

impl AnyRoute for Placeholder {
    fn address(&self) -> Address {
        Address::new("placeholder", ([0, 0, 0, 0], 0).into())
    }

    fn life(&self) -> Option<Incarnation> {
        None
    }

    fn runtime(&self) -> &dyn Runtime {
        panic!("a PID cannot be used while its layout is traced")
    }

    fn into_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        self
    }
}

impl<M> Route<M> for Placeholder {
    fn offer(&self, _incarnation: Option<Incarnation>, _message: &mut Option<M>) -> Result<(), AskError> {
        Err(AskError::NoSuchActor)
    }

    fn poll_room(&self, _incarnation: Option<Incarnation>, _message: Option<&M>, _cx: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}
