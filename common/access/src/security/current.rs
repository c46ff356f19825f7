//! The node's copy of the policy, and the open streams that were authorised by it.

use std::sync::Arc;

use libprocess::http::{StreamHandle, StreamObserver};
use parking_lot::{Mutex, RwLock};

use crate::{
    Caller,
    policy::{Policy, User},
};

#[derive(Default)]
pub(crate) struct Current {
    /// `None` until a master or the disk has supplied one.
    policy: RwLock<Option<Arc<Policy>>>,
    empty: Arc<Policy>,
    /// Bounded by the node's connections.
    streams: Mutex<Vec<(Admission, StreamHandle)>>,
}

/// The grants with which a request was admitted.
#[derive(Clone)]
struct Admission {
    caller: Caller,
    user: Option<Arc<User>>,
    /// A scheduler's calls are checked one by one, and closing its stream may end its tasks.
    is_subscription: bool,
}

impl Admission {
    fn holds(&self, policy: &Policy) -> bool {
        match (self.caller.name().and_then(|name| policy.users.get(name)), &self.user) {
            _ if !policy.enforced => true,
            (Some(now), Some(then)) => now.password_set == then.password_set && (self.is_subscription || now.includes(then)),
            (Some(_), None) => self.is_subscription,
            (None, _) => false,
        }
    }
}

const ACCESS_ENDED: &str = "the caller's access has changed; send the request again";

impl Current {
    pub(super) fn get(&self) -> Arc<Policy> {
        self.policy.read().as_ref().unwrap_or(&self.empty).clone()
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.policy.read().is_some()
    }

    pub(super) fn set(&self, policy: Policy) {
        let policy = Arc::new(policy);
        *self.policy.write() = Some(policy.clone());
        let mut streams = self.streams.lock();
        for (_, stream) in streams.extract_if(.., |(admission, _)| !admission.holds(&policy)) {
            stream.abort(ACCESS_ENDED);
        }
    }

    pub(super) fn observer(self: &Arc<Self>, caller: Caller, is_subscription: bool) -> StreamObserver {
        let user = caller.name().and_then(|name| self.get().users.get(name).cloned());
        let (current, admission) = (self.clone(), Admission { caller, user, is_subscription });
        Box::new(move |stream| {
            // Checked under the lock, so that a concurrent change cannot miss this stream.
            let mut streams = current.streams.lock();
            if !admission.holds(&current.get()) {
                return stream.abort(ACCESS_ENDED);
            }
            if streams.len() == streams.capacity() {
                streams.retain(|(_, stream)| stream.is_open());
                let open = streams.len();
                streams.reserve(open);
            }
            streams.push((admission.clone(), stream));
        })
    }
}
