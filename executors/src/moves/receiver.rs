//! Accepts the connections of senders. One pass at a time writes to the volume, and a new one ends the one before.

use std::{
    fs::{self, File},
    io,
    net::{Ipv4Addr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    sync::Arc,
    thread,
};

use libprocess::time::millis;
use parking_lot::Mutex;

use super::{
    Endpoint, INCOMPLETE_FILE, Listening,
    connection::{Acceptor, Closer, Connection},
    protocol::{Request, Response},
    writer::Writer,
};

/// With those that have not been admitted yet.
const MAX_CONNECTIONS: usize = 16;

pub(super) struct Receiver {
    endpoint: Mutex<Option<Endpoint>>,
    /// Of the newest pass.
    current: Mutex<Option<Closer>>,
    /// A pass holds it.
    writing: Mutex<()>,
}

impl Receiver {
    pub(super) const fn new() -> Receiver {
        Receiver { endpoint: Mutex::new(None), current: Mutex::new(None), writing: Mutex::new(()) }
    }

    pub(super) fn listen(&'static self, volume: PathBuf, host: String, port: u16) -> io::Result<Listening> {
        let mut endpoint = self.endpoint.lock();
        if !volume.join(INCOMPLETE_FILE).try_exists()? {
            if fs::read_dir(&volume)?.next().is_some() {
                return Ok(Listening::InUse);
            }
            File::create(volume.join(INCOMPLETE_FILE))?;
            File::open(&volume)?.sync_all()?;
        }
        if let Some(known) = &*endpoint {
            return Ok(Listening::At(known.clone()));
        }
        // The sender's program has that port if both agents are on one host, and a host behind NAT lacks its own address.
        let listener = TcpListener::bind((host.as_str(), port))
            .or_else(|_| TcpListener::bind((host.as_str(), 0)))
            .or_else(|_| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)))?;
        let port = listener.local_addr()?.port();
        let acceptor = Arc::new(Acceptor::new()?);
        let own = Endpoint { host, port, certificate: acceptor.certificate.clone(), token: acceptor.token.clone() };
        thread::Builder::new().spawn(move || self.accept_all(&listener, &acceptor, &volume))?;
        Ok(Listening::At(endpoint.insert(own).clone()))
    }

    #[allow(clippy::disallowed_methods, reason = "real sockets are never simulated")]
    fn accept_all(&'static self, listener: &TcpListener, acceptor: &Arc<Acceptor>, volume: &Path) {
        loop {
            let Ok((socket, _)) = listener.accept() else {
                thread::sleep(millis(100));
                continue;
            };
            if Arc::strong_count(acceptor) > MAX_CONNECTIONS {
                continue;
            }
            let acceptor = acceptor.clone();
            let volume = volume.to_owned();
            // The sender reports what has failed.
            let _ = thread::Builder::new().spawn(move || self.serve(socket, &acceptor, &volume));
        }
    }

    fn serve(&self, socket: TcpStream, acceptor: &Acceptor, volume: &Path) -> io::Result<()> {
        let (connection, closer) = acceptor.accept(socket)?;
        *self.current.lock() = Some(closer);
        let _turn = self.writing.lock();
        let mut writer = Writer::new(volume);
        if !volume.join(INCOMPLETE_FILE).try_exists()? {
            writer.fail(io::Error::other("the volume is sealed"));
        }
        respond(connection, writer)
    }

    pub(super) fn seal(&self, volume: &Path) -> io::Result<()> {
        *self.current.lock() = None;
        let _turn = self.writing.lock();
        match fs::remove_file(volume.join(INCOMPLETE_FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => File::open(volume)?.sync_all(),
        }
    }
}

fn respond(mut connection: Connection, mut writer: Writer<'_>) -> io::Result<()> {
    loop {
        let result = match connection.receive()? {
            Request::Change(path, change) => {
                writer.change(&path, change);
                continue;
            }
            Request::Compare(blocks) => writer.compare(&blocks),
            Request::Sync => writer.sync().map(|()| Vec::new()),
        };
        let response: Response = result.map_err(|error| error.to_string());
        connection.send(&response)?;
        if response.is_err() {
            return Ok(());
        }
    }
}
