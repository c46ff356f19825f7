//! Serves a stream over HTTP: one page as JSON, or all items as server-sent events. Any instance serves all keys.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    fmt::Write,
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::{Either, select};
use libprocess::{
    http::{
        self, Request, Response, Writer,
        calls::{self, Failure},
    },
    prelude::*,
};
use libprocess_raft::table::{Charge, Pool};
use parking_lot::Mutex;
use tokio::sync::{SetOnce, oneshot};

use super::{Gap, MAX_PAGE_ITEMS, Position, RawPage, ReadRequest, Start, StreamError, Streams, client::FOLLOW_WAIT};
use crate::keys::Gateway;

/// Proxies such as `mesos lb` cut a response after 30 s of silence.
const HEARTBEAT_INTERVAL: Duration = secs(10);
/// A master that relays the request waits for longer.
const PAGE_TIMEOUT: Duration = secs(5);
/// How long the next page of `mesos keys follow` waits for an item, within that timeout.
const OPERATOR_WAIT: Duration = secs(3);
/// A browser reconnects after this many milliseconds.
const PREAMBLE: &str = "retry: 1000\n\n";

/// Why a request does not name a part of a stream.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum QueryError {
    #[error("unknown parameter {0:.100?}; use after, last, before or limit")]
    Unknown(String),
    #[error("`{0}` must be given once, as a whole number")]
    NotANumber(&'static str),
    #[error("`limit` must be between 1 and {MAX_PAGE_ITEMS}")]
    Limit,
    #[error("give only one of `after`, `last` and `before`")]
    SeveralStarts,
    #[error("`before` pages backwards, so it needs `limit`; to follow from the newest items, use `last`")]
    BeforeWithoutLimit,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Query {
    start: Start,
    /// `None` to follow the stream.
    limit: Option<usize>,
}

impl Query {
    /// `others` are the parameters that the caller reads.
    pub(crate) fn parse(request: &Request, others: &[&str]) -> Result<Query, QueryError> {
        let is_known = |name: &str| ["after", "last", "before", "limit"].contains(&name) || others.contains(&name);
        if let Some(name) = request.query.keys().find(|name| !is_known(name)) {
            return Err(QueryError::Unknown(name.clone()));
        }
        let number = |name: &'static str| match request.query_values(name).as_slice() {
            [] => Ok(None),
            [text] => text.parse::<u64>().map(Some).map_err(|_| QueryError::NotANumber(name)),
            _ => Err(QueryError::NotANumber(name)),
        };
        let limit = number("limit")?;
        if limit.is_some_and(|limit| !(1..=MAX_PAGE_ITEMS as u64).contains(&limit)) {
            return Err(QueryError::Limit);
        }
        let mut position = match (number("after")?, number("last")?, number("before")?) {
            (None, None, None) => Position::START,
            (Some(number), None, None) => Position::after(number),
            (None, Some(count), None) => Position::last(count),
            (None, None, Some(number)) => Position::before(number, limit.ok_or(QueryError::BeforeWithoutLimit)?),
            _ => return Err(QueryError::SeveralStarts),
        };
        // A browser reconnects with the URL that it has begun with.
        if let Some(id) = request.headers.get("last-event-id").filter(|id| !id.is_empty()) {
            position = Position::after(id.parse().map_err(|_| QueryError::NotANumber("Last-Event-ID"))?);
        }
        Ok(Query { start: position.0, limit: limit.map(|limit| limit as usize) })
    }
}

/// One page as a JSON object. It is built as text, since an item may have numbers that a `Value` cannot hold.
pub(crate) async fn read_json(
    gateway: &Arc<Gateway>,
    streams: &Streams,
    key: &str,
    query: Query,
    may_wait: bool,
) -> Result<Response, StreamError> {
    let mut request = ReadRequest::new((streams.wire)(), query.start, query.limit.unwrap_or(MAX_PAGE_ITEMS));
    request.wait_ms = may_wait.then_some(OPERATOR_WAIT.as_millis() as u32);
    let page = gateway.read_stream(key, request, PAGE_TIMEOUT).await?;
    let items = page.as_json(streams)?.map(|(number, item)| format!(r#"{{"number":{number},"item":{item}}}"#));
    let items = Vec::from_iter(items).join(",");
    let gap = serde_json::json!(page.gap);
    let text = format!(r#"{{"gap":{gap},"items":[{items}],"after":{},"is_at_end":{}}}"#, page.cursor, page.is_at_end);
    Ok(Response::bytes("application/json", text.into_bytes()))
}

impl RawPage {
    fn as_json(&self, streams: &Streams) -> Result<impl Iterator<Item = (u64, String)>, StreamError> {
        let version = self.version_for((streams.wire)())?;
        Ok(self.items.iter().map(move |(number, bytes)| (*number, (streams.to_json)(version, bytes))))
    }

    /// A page without items still moves the browser's `Last-Event-ID` to its cursor.
    fn as_events(&self, streams: &Streams) -> Result<String, StreamError> {
        let mut text = match self.gap {
            Some(Gap::Trimmed) => "event: trimmed\ndata: {}\n\n".to_owned(),
            Some(Gap::Reset) => "event: reset\nid: 0\ndata: {}\n\n".to_owned(),
            None => String::new(),
        };
        for (number, item) in self.as_json(streams)? {
            let _ = write!(text, "id: {number}\ndata: {item}\n\n");
        }
        if self.items.is_empty() {
            let _ = write!(text, "id: {}\n\n", self.cursor);
        }
        Ok(text)
    }
}

impl StreamError {
    pub(crate) fn status(&self) -> u16 {
        match self {
            StreamError::Failed(AskError::Full) => 429,
            StreamError::Failed(_) => 503,
            StreamError::Refused(_) => 500,
        }
    }
}

/// A page as server-sent events.
struct Events {
    text: String,
    cursor: u64,
}

type Cursor = (Arc<str>, Start);

/// A read in progress, which its followers hold.
struct SharedRead {
    result: SetOnce<Result<Events, StreamError>>,
    /// Dropping it cancels the read.
    _wanted: oneshot::Sender<()>,
}

/// The streams of one type.
pub(crate) struct Server {
    /// The node keeps the server, and the gateway keeps the node.
    gateway: Weak<Gateway>,
    streams: Streams,
    /// The number of followers of all types.
    followers: Arc<Pool>,
    /// The followers at one position share a read, and its text.
    reads: Mutex<BTreeMap<Cursor, Weak<SharedRead>>>,
}

impl Server {
    pub(crate) fn new(gateway: &Arc<Gateway>, streams: Streams, followers: Arc<Pool>) -> Arc<Server> {
        Arc::new(Server { gateway: Arc::downgrade(gateway), streams, followers, reads: Mutex::default() })
    }

    pub(crate) async fn serve(self: Arc<Self>, key: String, request: Request) -> Result<Response, Failure> {
        let query = Query::parse(&request, &[]).map_err(|error| Failure::not_handled(400, error.to_string()))?;
        crate::json::check_length("key", &key)?;
        let gateway = self.gateway.upgrade().ok_or_else(|| Failure::not_handled(503, "the instance is stopping"))?;
        if query.limit.is_some() {
            let page = read_json(&gateway, &self.streams, &key, query, false).await;
            return page.map_err(|error| Failure::not_handled(error.status(), error.to_string()));
        }
        let charge = self.followers.charge(1);
        if self.followers.is_exceeded() {
            let fix = "retry later, add instances, or raise the service's mem (without Mesos, memory_bytes)";
            return Err(Failure::not_handled(429, format!("this instance has {} followers; {fix}", self.followers.limit)));
        }
        let (writer, reader) = http::pipe();
        gateway.node.clone().spawn_future(self.follow(gateway, (key.into(), query.start), writer, charge));
        let mut response = Response::stream("text/event-stream", reader);
        response.headers.insert("cache-control".to_owned(), "no-store".to_owned());
        Ok(response)
    }

    async fn follow(self: Arc<Self>, gateway: Arc<Gateway>, cursor: Cursor, writer: Writer, _counted: Charge) {
        select(pin!(self.write_events(&gateway, cursor, &writer)), pin!(writer.reader_closed())).await;
        writer.close();
    }

    /// Returns when the client has gone, or should reconnect, which may bring it to an instance that can serve it.
    async fn write_events(self: &Arc<Self>, gateway: &Arc<Gateway>, mut cursor: Cursor, writer: &Writer) -> Option<()> {
        writer.write(PREAMBLE).await.ok()?;
        loop {
            // A client that stops reading holds no further page.
            calls::drained(writer).await.ok()?;
            let read = self.read(gateway, &cursor);
            let result = loop {
                match gateway.node.within(HEARTBEAT_INTERVAL, read.result.wait()).await {
                    Some(result) => break result,
                    None => writer.write(":\n\n").await.ok()?,
                }
            };
            match result {
                Ok(events) => {
                    cursor.1 = Start::After(events.cursor);
                    writer.write(events.text.as_bytes()).await.ok()?;
                }
                Err(error) => {
                    return writer.write(format!(": {}\n\n", error.to_string().replace(['\r', '\n'], " "))).await.ok();
                }
            }
        }
    }

    fn read(self: &Arc<Self>, gateway: &Arc<Gateway>, cursor: &Cursor) -> Arc<SharedRead> {
        let mut reads = self.reads.lock();
        if let Some(read) = reads.get(cursor).and_then(Weak::upgrade) {
            return read;
        }
        let (_wanted, cancelled) = oneshot::channel();
        let read = Arc::new(SharedRead { result: SetOnce::new(), _wanted });
        // Any other position depends on when it is looked up.
        if let Start::After(_) = cursor.1 {
            reads.insert(cursor.clone(), Arc::downgrade(&read));
        }
        drop(reads);
        gateway.node.spawn_future(self.clone().run_read(gateway.clone(), cursor.clone(), Arc::downgrade(&read), cancelled));
        read
    }

    async fn run_read(
        self: Arc<Self>,
        gateway: Arc<Gateway>,
        cursor: Cursor,
        read: Weak<SharedRead>,
        cancelled: oneshot::Receiver<()>,
    ) {
        let page = pin!(gateway.await_page(&cursor.0, (self.streams.wire)(), cursor.1, FOLLOW_WAIT));
        let ending = select(page, cancelled).await;
        // After a cancellation, another read may have taken this one's place.
        if let Entry::Occupied(entry) = self.reads.lock().entry(cursor.clone())
            && entry.get().ptr_eq(&read)
        {
            entry.remove();
        }
        if let (Either::Left((page, _)), Some(read)) = (ending, read.upgrade()) {
            let events = page.and_then(|page| Ok(Events { text: page.as_events(&self.streams)?, cursor: page.cursor }));
            let _ = read.result.set(events);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(query: &str, last_event_id: Option<String>) -> Result<Query, QueryError> {
        let mut request = Request::get(&format!("/stream?{query}"));
        request.headers.extend(last_event_id.map(|id| ("last-event-id".to_owned(), id)));
        Query::parse(&request, &[])
    }

    #[test]
    fn contradictions_are_refused() {
        assert_eq!(parse("after=1&last=2", None), Err(QueryError::SeveralStarts));
        assert_eq!(parse("after=1&after=2", None), Err(QueryError::NotANumber("after")));
        assert_eq!(parse("before=9", None), Err(QueryError::BeforeWithoutLimit));
        assert_eq!(parse("limit=1001", None), Err(QueryError::Limit));
        assert_eq!(parse("from=1", None), Err(QueryError::Unknown("from".to_owned())));
    }

    proptest! {
        #[test]
        fn last_event_id_overrides_any_valid_start(query in "((after|last|before|limit|x)=[-0-9a]{0,4}&){0,3}", id: u64) {
            let resumed = parse(&query, Some(id.to_string()));
            let expected = parse(&query, None).map(|query| Query { start: Start::After(id), ..query });
            prop_assert_eq!(resumed, expected);
        }
    }
}
