//! Follows a key's stream as server-sent events.

use std::{io::BufRead, net::SocketAddr};

use super::{Follower, ItemId, Outcome, connection::Connection, node::TYPE_NAME, parse_number};

pub(super) struct EventSource {
    connection: Connection,
    /// The start of a line that the next chunk continues.
    line: Vec<u8>,
    last_event_id: u64,
}

impl EventSource {
    pub(super) async fn open(address: SocketAddr, key: usize) -> Outcome<EventSource> {
        let mut connection = Connection::open(address).await?;
        connection.send(&format!("GET /call/{TYPE_NAME}/{key}/stream HTTP/1.1\r\nHost: {address}\r\n\r\n")).await?;
        let status = connection.line().await?;
        if !status.starts_with(b"HTTP/1.1 200") {
            return Err(format!("a follower of key {key} got {}", status.escape_ascii()).into());
        }
        while !connection.line().await?.is_empty() {}
        Ok(EventSource { connection, line: Vec::new(), last_event_id: 0 })
    }
}

impl Follower for EventSource {
    /// Reads one chunk of the response.
    async fn receive(&mut self, mut on_item: impl FnMut(ItemId, &[u8]) -> Outcome<()>) -> Outcome<()> {
        let length = usize::from_str_radix(str::from_utf8(self.connection.line().await?)?, 16)?;
        if length == 0 {
            return Err("the server has ended a stream".into());
        }
        let mut chunk = self.connection.line_of(length).await?;
        while chunk.read_until(b'\n', &mut self.line)? > 0 {
            let Some(line) = self.line.strip_suffix(b"\n") else { break };
            if let Some(id) = line.strip_prefix(b"id: ") {
                self.last_event_id = parse_number(id)?;
            } else if let Some(json) = line.strip_prefix(b"data: ") {
                let [b'"', item @ .., b'"'] = json else {
                    return Err(format!("a follower got {} instead of an item", json.escape_ascii()).into());
                };
                on_item(ItemId(self.last_event_id, 0), item)?;
            }
            self.line.clear();
        }
        Ok(())
    }
}
