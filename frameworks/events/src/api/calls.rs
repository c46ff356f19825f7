//! The five calls. Each reads a cookie, asks the session's actor, and returns a new cookie.

use std::{fmt::Debug, net::SocketAddr, time::Duration};

use libprocess::{prelude::*, router::Router};
use mesos_access::{
    Approver,
    policy::{Grant, is_topic},
};
use mesos_protocol::values::Blob;

use crate::{
    Error, Event, MAX_BATCH_EVENTS,
    cookie::Cookie,
    keys::{Keys, Stamp},
    membership,
    messages::{Outcome, Partition, REPLY_TIME, Record, Session, ToBackend, ToReader, ToWriter},
    protocol::{Allocate, Allocated, Batch, MAX_WAIT, Mode, Position, Read, Write, check_batch},
};

/// A back end that is this much later than it has promised counts as lost.
const NETWORK_TIME: Duration = secs(3);

/// An API node's only state, which never changes.
pub(super) struct Service {
    pub(super) name: String,
    pub(super) keys: Keys,
    pub(super) node: Node,
    pub(super) backends: Router<ToBackend>,
}

impl Service {
    pub(super) async fn allocate(&self, caller: &Approver, call: Allocate) -> Result<Allocated, Error> {
        check_allocation(&call)?;
        let Allocate { topic, mode, .. } = &call;
        authorize(caller, *mode, topic)?;
        let id = self.node.random().bits();
        let create = *mode == Mode::Write;
        let ask = |reply| ToBackend::Partitions { id, topic: topic.clone(), create, reply };
        let partitions = self.ask_backend(ask, REPLY_TIME + NETWORK_TIME).await?;
        let index = match (call.partition, &call.key) {
            (Some(index), _) if index < partitions => index,
            (Some(_), _) => return Err(Error::new(404, format!("{topic} has the partitions 0 to {}", partitions - 1))),
            (None, Some(key)) => crc32fast::hash(key.as_bytes()) % partitions,
            (None, None) if create => self.node.random().below(partitions.into()) as u32,
            (None, None) => 0,
        };
        let partition = Partition { topic: topic.clone(), index };
        let ask = |reply| ToBackend::Offsets { id, partition: partition.clone(), reply };
        let (oldest, end) = self.ask_backend(ask, REPLY_TIME + NETWORK_TIME).await?;
        let first = match (call.from, call.last) {
            _ if create => 0,
            (Some(from), _) if (oldest..=end).contains(&from) => from,
            (Some(_), _) => return Err(Error::new(410, format!("from: {partition} has the positions {oldest} to {end}"))),
            (None, Some(last)) => end.saturating_sub(last).max(oldest),
            (None, None) => oldest,
        };
        let session = Session { id, mode: *mode, partition, first };
        let backend = self.open(&session).await?;
        let cookie = Cookie { session, backend, next: first, acknowledged: 0, writers: Vec::new() };
        Ok(Allocated { cookie: self.encode(&cookie), partition: index, partitions, end })
    }

    pub(super) async fn read(&self, caller: &Approver, call: Read) -> Result<Batch, Error> {
        let mut cookie = self.decode(caller, &call.cookie, Some(Mode::Read))?;
        let (max, wait) = (call.max.unwrap_or(MAX_BATCH_EVENTS), millis(call.wait_ms.unwrap_or(0)));
        if !(1..=MAX_BATCH_EVENTS).contains(&max) || wait > MAX_WAIT {
            return Err(Error::new(400, "max must be from 1 to 1,000, and wait_ms at most 10,000"));
        }
        let offset = cookie.next;
        let records = self.ask_session(&mut cookie, wait, |wait, reply| ToReader::Read { offset, max, wait, reply }).await?;
        let events = self.decrypt(&mut cookie, &records)?;
        self.count("events/read", events.len());
        Ok(Batch { cookie: self.encode(&cookie), events, next: cookie.next })
    }

    /// Moves the cookie past the records, and drops duplicates. It never skips a record that it cannot decrypt.
    fn decrypt(&self, cookie: &mut Cookie, records: &[Record]) -> Result<Vec<Event>, Error> {
        let context = cookie.session.partition.to_string();
        let mut decryptor = self.keys.decryptor(&context);
        let mut events = Vec::with_capacity(records.len());
        for (index, Record { offset, value }) in records.iter().enumerate() {
            match decryptor.decrypt(value) {
                Ok((stamp, data)) if cookie.record(stamp) => {
                    events.push(Event { offset: *offset, data: crate::Payload(data) })
                }
                Ok(_) => self.count("events/duplicates", 1),
                Err(_) if index > 0 => break,
                Err(why) => {
                    let advice = format!("to skip it, allocate a session from {}", offset + 1);
                    return Err(Error::new(422, format!("the record {offset} of {context} {why}; {advice}")));
                }
            }
            cookie.next = offset + 1;
        }
        Ok(events)
    }

    pub(super) async fn write(&self, caller: &Approver, call: Write) -> Result<Position, Error> {
        let mut cookie = self.decode(caller, &call.cookie, Some(Mode::Write))?;
        check_batch(&call.events)?;
        let cipher = self.keys.cipher(&cookie.session.partition.to_string());
        let writer = cookie.session.id;
        let numbered = call.events.into_iter().zip(cookie.next..);
        let records = numbered.map(|(event, sequence)| cipher.encrypt(Stamp { writer, sequence }, &event.0).into());
        self.send(&mut cookie, records.collect(), call.acknowledge).await?;
        Ok(Position { cookie: self.encode(&cookie) })
    }

    async fn send(&self, cookie: &mut Cookie, records: Vec<Blob>, acknowledge: bool) -> Result<(), Error> {
        let first = cookie.next;
        let write = |_, reply| ToWriter::Write { first, records: records.clone(), acknowledge, reply };
        self.ask_session(cookie, Duration::ZERO, write).await?;
        self.count("events/written", records.len());
        cookie.next += records.len() as u64;
        if acknowledge {
            cookie.acknowledged = cookie.next;
        }
        Ok(())
    }

    pub(super) async fn acknowledge(&self, caller: &Approver, call: Position) -> Result<Position, Error> {
        let mut cookie = self.decode(caller, &call.cookie, None)?;
        let offset = cookie.next;
        match cookie.session.mode {
            Mode::Write => self.send(&mut cookie, Vec::new(), true).await?,
            Mode::Read => {
                self.ask_session(&mut cookie, Duration::ZERO, |_, reply| ToReader::Acknowledge { offset, reply }).await?;
            }
        }
        Ok(Position { cookie: self.encode(&cookie) })
    }

    pub(super) async fn dispose(&self, caller: &Approver, call: Position) -> Result<Position, Error> {
        let mut cookie = self.decode(caller, &call.cookie, None)?;
        if cookie.session.mode == Mode::Write && cookie.acknowledged < cookie.next {
            self.send(&mut cookie, Vec::new(), true).await?;
            // Only this session could tell a repeated call that the events are stored, so it is left to expire.
            return Ok(Position { cookie: self.encode(&cookie) });
        }
        // If this message is lost, the session expires.
        match cookie.session.mode {
            Mode::Write => drop(self.pid(&cookie).tell(ToWriter::Dispose)),
            Mode::Read => drop(self.pid(&cookie).tell(ToReader::Dispose)),
        }
        Ok(Position { cookie: self.encode(&cookie) })
    }

    /// Asks the cookie's session. If that is gone, it starts another one at the cookie's position, and asks that.
    async fn ask_session<M: Wire + Debug, T: Send + 'static>(
        &self,
        cookie: &mut Cookie,
        wait: Duration,
        request: impl Fn(Duration, Outcome<T>) -> M,
    ) -> Result<T, Error> {
        let timeout = REPLY_TIME + NETWORK_TIME;
        if self.is_backend(cookie.backend) {
            match self.pid(cookie).ask(|reply| request(wait, reply), wait + timeout).await {
                Ok(Err(Error { status: Error::STOPPING, .. })) => {}
                // A late call with an old cookie has started this actor, which is now behind what is known to be stored.
                Ok(Err(Error { status: Error::LOST, .. })) if cookie.acknowledged == cookie.next => {}
                Ok(result) => return result,
                Err(AskError::Full) => return Err(Error::busy("the session has too many calls; send one at a time")),
                Err(_) => {}
            }
        }
        self.count("events/sessions_replaced", 1);
        cookie.session.first = if cookie.session.mode == Mode::Write { cookie.acknowledged } else { cookie.next };
        cookie.backend = self.open(&cookie.session).await?;
        // Without a second wait, the whole call stays within the HTTP server's 30 s.
        match self.pid(cookie).ask(|reply| request(Duration::ZERO, reply), timeout).await {
            Ok(Err(Error { status: Error::STOPPING, message, .. })) => Err(Error::unavailable(message)),
            Ok(result) => result,
            Err(error) => Err(Error::unavailable(format!("the session at {} has failed: {error}", cookie.backend))),
        }
    }

    fn pid<M: Wire + Debug>(&self, cookie: &Cookie) -> Pid<M> {
        self.node.pid(&Address::new(cookie.session.actor(), cookie.backend))
    }

    /// The address in an old cookie may belong to any program by now.
    fn is_backend(&self, node: SocketAddr) -> bool {
        self.node.group_pids(&membership::group(&self.name)).iter().any(|backend| backend.address().node == node)
    }

    async fn open(&self, session: &Session) -> Result<SocketAddr, Error> {
        self.ask_backend(|reply| ToBackend::Open { session: session.clone(), reply }, NETWORK_TIME).await
    }

    async fn ask_backend<T: Send + 'static>(
        &self,
        request: impl FnOnce(Outcome<T>) -> ToBackend,
        timeout: Duration,
    ) -> Result<T, Error> {
        self.backends.ask(request, timeout).await.map_err(|error| match error {
            AskError::NoSuchActor => no_backend(),
            error => Error::unavailable(format!("a back end or Kafka has not answered: {error}")),
        })?
    }

    /// Grants are checked with each call, so a cookie gives no access.
    fn decode(&self, caller: &Approver, text: &str, mode: Option<Mode>) -> Result<Cookie, Error> {
        let cookie = Cookie::decode(text, &self.keys, &self.name)?;
        authorize(caller, cookie.session.mode, &cookie.session.partition.topic)?;
        if mode.is_some_and(|mode| mode != cookie.session.mode) {
            return Err(Error::new(400, "the session was allocated with the other mode"));
        }
        Ok(cookie)
    }

    fn encode(&self, cookie: &Cookie) -> String {
        cookie.encode(&self.keys, &self.name)
    }

    fn count(&self, metric: &str, events: usize) {
        self.node.metrics().counter(metric).add(events as u64);
    }
}

pub(super) fn no_backend() -> Error {
    Error::unavailable("this API node knows no back end; check that one runs with the same --name, and is in --backends")
}

fn check_allocation(call: &Allocate) -> Result<(), Error> {
    let problem = match call {
        Allocate { topic, .. } if !is_topic(topic) => {
            "a topic has up to 200 ASCII letters, digits and characters from -_. and starts with a letter or digit"
        }
        Allocate { mode: Mode::Read, key: Some(_), .. } => "key is for writers; a reader names its partition",
        Allocate { mode: Mode::Write, .. } if call.from.or(call.last).is_some() => "from and last are for readers",
        Allocate { partition: Some(_), key: Some(_), .. } => "set either partition or key",
        Allocate { from: Some(_), last: Some(_), .. } => "set either from or last",
        _ => return Ok(()),
    };
    Err(Error::new(400, problem))
}

fn authorize(caller: &Approver, mode: Mode, topic: &str) -> Result<(), Error> {
    let (is_granted, action, grant) = match (mode, caller.user()) {
        (Mode::Read, user) => {
            (user.is_some_and(|user| user.may_read(topic)), "reading", Grant::Reader { topic: topic.into() })
        }
        (Mode::Write, user) => {
            (user.is_some_and(|user| user.may_write(topic)), "writing to", Grant::Writer { topic: topic.into() })
        }
    };
    if is_granted || !caller.is_under_policy() {
        return Ok(());
    }
    Err(Error::new(403, caller.missing_grant(&format!("{action} the topic {topic}"), &grant).to_string()))
}
