//! Shares a master's relay among its clients.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::runtime::os::random::random_u64;

/// Beyond this, the address with the most loses its oldest. So strangers cannot keep a user from starting a session.
pub(super) const ANONYMOUS_MAX: usize = 128;
const ADMITTED_MAX: usize = 1024;
pub(super) const PER_USER_MAX: usize = 128;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Full {
    #[error("this master relays for {PER_USER_MAX} programs of this user already; end some of them")]
    OfUser,
    #[error(
        "this master relays for {ADMITTED_MAX} programs already; retry later, or where UDP reaches the masters, log in at \
         one's HOST:PORT; an administrator can add masters"
    )]
    OfAll,
}

struct Session {
    id: u64,
    /// Where the nodes see its datagrams come from.
    socket: SocketAddr,
    client: IpAddr,
    user: Option<String>,
    /// Changes when the session is admitted, and ends it when dropped.
    admission: watch::Sender<bool>,
}

/// Oldest first.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<Vec<Session>>);

impl Sessions {
    pub(super) fn open(&self, socket: SocketAddr, client: IpAddr) -> (u64, watch::Receiver<bool>) {
        let mut sessions = self.0.lock();
        let mut anonymous = BTreeMap::<IpAddr, Vec<usize>>::new();
        for (position, session) in sessions.iter().enumerate().filter(|(_, session)| session.user.is_none()) {
            anonymous.entry(session.client).or_default().push(position);
        }
        if anonymous.values().map(Vec::len).sum::<usize>() >= ANONYMOUS_MAX
            && let Some(most) = anonymous.values().max_by_key(|positions| (positions.len(), Reverse(positions[0])))
        {
            sessions.remove(most[0]);
        }
        let id = random_u64();
        let (admission, admitted) = watch::channel(false);
        sessions.push(Session { id, socket, client, user: None, admission });
        (id, admitted)
    }

    pub(super) fn close(&self, id: u64) {
        self.0.lock().retain(|session| session.id != id);
    }

    /// The session that sends from this address, and the address of its client.
    pub(crate) fn find(&self, socket: SocketAddr) -> Option<(u64, IpAddr)> {
        self.0.lock().iter().find(|session| session.socket == socket).map(|session| (session.id, session.client))
    }

    pub(crate) fn admitted(&self) -> usize {
        self.0.lock().iter().filter(|session| session.user.is_some()).count()
    }

    /// `user` is empty for a holder of the cluster key.
    pub(crate) fn admit(&self, id: u64, user: &str) -> Result<(), Full> {
        let mut sessions = self.0.lock();
        let Some(position) = sessions.iter().position(|session| session.id == id && session.user.is_none()) else {
            return Ok(());
        };
        let users = || sessions.iter().filter_map(|session| session.user.as_deref());
        if users().filter(|other| *other == user).count() >= PER_USER_MAX {
            return Err(Full::OfUser);
        }
        if users().count() >= ADMITTED_MAX {
            return Err(Full::OfAll);
        }
        sessions[position].user = Some(user.to_owned());
        sessions[position].admission.send_replace(true);
        Ok(())
    }
}
