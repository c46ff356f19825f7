//! One Redis server that syncs each write, with `XADD` and `XREAD BLOCK`.

use std::{
    net::{SocketAddr, TcpStream},
    os::unix::process::CommandExt,
    process::Command,
};

use mesos_conformance::ports;

use super::{Follower, ITEM_BYTES, ItemId, Outcome, Store, Writer, connection::Connection, parse_number};
use crate::{
    rounds,
    suites::{
        durable,
        ha::daemons::{Process, wait_for},
        isolation,
    },
};

const KEY: &str = "s";
/// What precedes an item in an entry: two elements, the name of the only field, and the length of its value.
const FIELD: &str = "*2\r\n$1\r\nv\r\n$100\r\n";

/// Debian's redis-tools has the server under the second name, and starts no system service.
pub(super) fn program() -> Option<&'static str> {
    ["redis-server", "redis-check-rdb"].into_iter().find(|name| rounds::is_on_path(name))
}

pub(super) struct Redis {
    address: SocketAddr,
    _process: Process,
    _directory: tempfile::TempDir,
}

impl Redis {
    pub(super) fn start() -> Outcome<Redis> {
        // The server has no authentication.
        isolation::require()?;
        let directory = durable::folder()?;
        let address = SocketAddr::from(([127, 0, 0, 1], ports::free()));
        let mut command = Command::new(program().ok_or("Redis is not on PATH")?);
        command.arg0("redis-server").current_dir(&directory);
        command.args(["--bind", "127.0.0.1", "--port", &address.port().to_string()]);
        command.args(["--appendonly", "yes", "--appendfsync", "always", "--save", ""]);
        let process = Process::spawn_with_stderr(&mut command)?;
        wait_for("Redis", || TcpStream::connect(address).ok())?;
        Ok(Redis { address, _process: process, _directory: directory })
    }
}

impl Store for Redis {
    type Follower = Reader;

    async fn writer(&self) -> Outcome<impl Writer> {
        Connection::open(self.address).await
    }

    async fn follower(&self, _: usize) -> Outcome<Reader> {
        Ok(Reader { connection: Connection::open(self.address).await?, last_id: ItemId::default() })
    }
}

fn encode(words: &[&str]) -> String {
    let mut text = format!("*{}\r\n", words.len());
    for word in words {
        text.extend(["$", &word.len().to_string(), "\r\n", word, "\r\n"]);
    }
    text
}

/// Reads the length of an array or a string.
async fn read_length(connection: &mut Connection) -> Outcome<usize> {
    match connection.line().await? {
        [b'*' | b'$', digits @ ..] => Ok(parse_number(digits)? as usize),
        other => Err(format!("Redis has replied {}", other.escape_ascii()).into()),
    }
}

async fn read_string(connection: &mut Connection) -> Outcome<&[u8]> {
    let length = read_length(connection).await?;
    connection.line_of(length).await
}

impl Writer for Connection {
    async fn append(&mut self, item: String) -> Outcome<()> {
        self.send(&encode(&["XADD", KEY, "*", "v", &item])).await?;
        read_string(self).await?;
        Ok(())
    }
}

pub(super) struct Reader {
    connection: Connection,
    last_id: ItemId,
}

impl Follower for Reader {
    /// Sends one command, and reads its reply.
    async fn receive(&mut self, mut on_item: impl FnMut(ItemId, &[u8]) -> Outcome<()>) -> Outcome<()> {
        let connection = &mut self.connection;
        let after = format!("{}-{}", self.last_id.0, self.last_id.1);
        connection.send(&encode(&["XREAD", "COUNT", "1000", "BLOCK", "0", "STREAMS", KEY, &after])).await?;

        // The reply is a list of streams, and each is a pair of its name and its entries.
        read_length(connection).await?;
        read_length(connection).await?;
        read_string(connection).await?;
        for _ in 0..read_length(connection).await? {
            // An entry is a pair of its id and its fields.
            read_length(connection).await?;
            self.last_id = parse_id(read_string(connection).await?)?;
            let fields = connection.line_of(FIELD.len() + ITEM_BYTES).await?;
            on_item(self.last_id, fields.strip_prefix(FIELD.as_bytes()).ok_or("an entry of Redis has other fields")?)?;
        }
        Ok(())
    }
}

fn parse_id(text: &[u8]) -> Outcome<ItemId> {
    let (time, sequence) = str::from_utf8(text)?.split_once('-').ok_or("an id of Redis has no dash")?;
    Ok(ItemId(time.parse()?, sequence.parse()?))
}
