//! The agent's ends of a container's standard streams.

use std::{
    fs::File,
    future::poll_fn,
    io::{self, PipeReader, Read, Seek, SeekFrom, Write},
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::{
            fs::{MetadataExt, fchown},
            net::UnixStream,
        },
    },
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use nix::{
    fcntl::{FcntlArg, OFlag, fcntl},
    sys::socket::{Shutdown, shutdown},
};
use parking_lot::Mutex;
use tokio::{io::unix::AsyncFd, runtime::Handle};

use crate::{
    control::{ContainerIo, ContainerOutput},
    dir::Dir,
    forward, init,
    isolator::refuse,
    launcher::Boxed,
    monitor::Monitor,
    output::{self, open_terminal},
    plan::Layout,
    pod::input::Input,
    sockets, sys,
};

const CHUNK: usize = 32 << 10;
const TAIL_INTERVAL: Duration = Duration::from_millis(20);
const SUPERVISOR_TIMEOUT: Duration = Duration::from_secs(10);
const END_OF_FILE: u8 = 4;

type Stream = Arc<AsyncFd<File>>;
type Label = fn(Vec<u8>) -> ContainerOutput;

pub(crate) struct Streams {
    input: Mutex<Option<Stream>>,
    is_terminal: bool,
    output: Output,
    reactor: Handle,
}

#[derive(Clone)]
enum Output {
    /// The streams that have not ended.
    Direct(Arc<tokio::sync::Mutex<Vec<(Stream, Label)>>>),
    Files(Arc<Tail>),
}

impl Streams {
    /// Also returns the container's stdin, stdout and stderr.
    pub(crate) fn for_session(layout: &Layout, reactor: &Handle) -> io::Result<(Streams, [OwnedFd; 3])> {
        let (input, outputs, theirs): (Stream, Vec<(Stream, Label)>, [OwnedFd; 3]) = if let Some(tty) = layout.tty {
            let (master, slave) = open_terminal(tty)?;
            let master = register(master, reactor)?;
            (
                master.clone(),
                vec![(master, ContainerOutput::Stdout as Label)],
                [slave.try_clone()?, slave.try_clone()?, slave],
            )
        } else {
            let (mut input, stdin) = Input::open(None)?;
            let input = input.attach()?.try_clone_to_owned()?;
            let (stdout, stderr) = (io::pipe()?, io::pipe()?);
            let outputs = vec![
                (register(relay(stdout.0)?, reactor)?, ContainerOutput::Stdout as Label),
                (register(relay(stderr.0)?, reactor)?, ContainerOutput::Stderr as Label),
            ];
            (register(input, reactor)?, outputs, [stdin, stdout.1.into(), stderr.1.into()])
        };
        if let Some(user) = &layout.user {
            theirs.iter().try_for_each(|stream| fchown(stream, Some(user.uid), None))?;
        }
        let (input, output) = (Mutex::new(Some(input)), Output::Direct(Arc::new(outputs.into())));
        Ok((Streams { input, is_terminal: layout.tty.is_some(), output, reactor: reactor.clone() }, theirs))
    }

    /// Follows the output files, and gets the terminal from the supervisor if there is one. Blocks.
    pub(crate) fn for_container(monitor: Arc<Monitor>) -> io::Result<Streams> {
        let (work_dir, reactor) = (&monitor.work_dir, monitor.work_dir.shared.reactor.clone());
        let layout = monitor.layout.get();
        let mut input = None;
        if let Some(process) =
            layout.filter(|layout| layout.takes_input()).and(monitor.executor()).filter(|_| monitor.is_running())
        {
            let supervisor = sockets::connect(&work_dir.sockets, &sockets::terminal(process))?;
            supervisor.set_read_timeout(Some(SUPERVISOR_TIMEOUT))?;
            input = Some(register(init::receive(&supervisor)?, &reactor)?);
        }
        let sandbox = Dir::open(layout.map_or(&monitor.sandbox, |layout| &layout.sandbox))?;
        let mut files = Vec::new();
        for (name, label) in [("stdout", ContainerOutput::Stdout as Label), ("stderr", ContainerOutput::Stderr as Label)] {
            let mut file = output::open_regular(&sandbox, name, File::options().read(true))?;
            file.seek(SeekFrom::End(0))?;
            files.push((name, file, label));
        }
        let is_terminal = input.is_some() && layout.is_some_and(|layout| layout.tty.is_some());
        let output = Output::Files(Arc::new(Tail { monitor, sandbox, files: files.into() }));
        Ok(Streams { is_terminal, input: input.into(), output, reactor })
    }
}

/// Returns a socket with a pipe's content. The agent's shared threads must not read the pipe; see [`mesos_download::pipe`].
fn relay(pipe: PipeReader) -> io::Result<OwnedFd> {
    let (reader, writer) = UnixStream::pair()?;
    std::thread::Builder::new().name("session-output".into()).spawn(move || forward::copy(pipe, writer))?;
    Ok(reader.into())
}

fn register(stream: OwnedFd, reactor: &Handle) -> io::Result<Stream> {
    fcntl(&stream, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    let _entered = reactor.enter();
    #[allow(deprecated, reason = "sound because the file owns its descriptor; the replacement is an unsafe function")]
    AsyncFd::new(File::from(stream)).map(Arc::new)
}

impl ContainerIo for Streams {
    fn read(&self) -> Boxed<Option<ContainerOutput>> {
        match self.output.clone() {
            Output::Files(tail) => Box::pin(tail.next(self.reactor.clone())),
            Output::Direct(streams) => Box::pin(async move {
                let mut streams = streams.lock().await;
                poll_fn(|context| poll_any(&mut streams, context)).await
            }),
        }
    }

    fn write(&self, data: Vec<u8>) -> Boxed<io::Result<()>> {
        let input = self.input.lock().clone();
        Box::pin(async move {
            let Some(input) = input else {
                return refuse("the container's input is closed; it needs a terminal or a session");
            };
            let mut rest = data.as_slice();
            while !rest.is_empty() {
                let mut ready = input.writable().await?;
                if ready.ready().is_write_closed() {
                    return Err(io::ErrorKind::BrokenPipe.into());
                }
                if let Ok(written) = ready.try_io(|input| input.get_ref().write(rest)) {
                    rest = &rest[written?..];
                }
            }
            Ok(())
        })
    }

    fn close_input(&self) {
        if self.is_terminal {
            self.reactor.spawn(self.write(vec![END_OF_FILE]));
        } else if let Some(input) = self.input.lock().take() {
            // An error means that the input has ended already.
            let _ = shutdown(input.as_raw_fd(), Shutdown::Write);
        }
    }

    fn resize(&self, rows: u16, columns: u16) -> io::Result<()> {
        match self.input.lock().as_ref().filter(|_| self.is_terminal) {
            Some(terminal) => sys::resize_terminal(terminal.get_ref(), rows, columns),
            None => refuse("the container has no terminal"),
        }
    }
}

/// Takes turns, so that a busy stream does not starve the other.
fn poll_any(streams: &mut Vec<(Stream, Label)>, context: &mut Context<'_>) -> Poll<Option<ContainerOutput>> {
    for _ in 0..streams.len() {
        let (stream, label) = streams.remove(0);
        match poll_chunk(&stream, context) {
            Poll::Ready(Ok(data)) if !data.is_empty() => {
                streams.push((stream, label));
                return Poll::Ready(Some(label(data)));
            }
            // A terminal ends with EIO.
            Poll::Ready(_) => {}
            Poll::Pending => streams.push((stream, label)),
        }
    }
    if streams.is_empty() { Poll::Ready(None) } else { Poll::Pending }
}

fn poll_chunk(stream: &Stream, context: &mut Context<'_>) -> Poll<io::Result<Vec<u8>>> {
    loop {
        let mut ready = ready!(stream.poll_read_ready(context))?;
        let closed = ready.ready().is_read_closed();
        match ready.try_io(|stream| read_chunk(stream.get_ref())) {
            Ok(read) => return Poll::Ready(read),
            Err(_) if closed => return Poll::Ready(Ok(Vec::new())),
            Err(_) => {}
        }
    }
}

fn read_chunk(mut file: &File) -> io::Result<Vec<u8>> {
    let mut data = vec![0; CHUNK];
    let length = file.read(&mut data)?;
    data.truncate(length);
    Ok(data)
}

struct Tail {
    monitor: Arc<Monitor>,
    sandbox: Dir,
    files: Mutex<Vec<(&'static str, File, Label)>>,
}

impl Tail {
    #[allow(clippy::disallowed_methods, reason = "real containers are never simulated")]
    async fn next(self: Arc<Self>, reactor: Handle) -> Option<ContainerOutput> {
        loop {
            let is_last = !self.monitor.is_running();
            match self.read() {
                None if !is_last => reactor.spawn(async { tokio::time::sleep(TAIL_INTERVAL).await }).await.ok()?,
                output => return output,
            }
        }
    }

    /// New output is in the page cache, so this does not wait for the disk.
    fn read(&self) -> Option<ContainerOutput> {
        let inode = |file: &File| file.metadata().map(|metadata| metadata.ino()).ok();
        let mut files = self.files.lock();
        files.reverse();
        files.iter_mut().find_map(|(name, file, label)| {
            let current = output::open_regular(&self.sandbox, name, File::options().read(true)).ok();
            let mut data = read_chunk(file).ok()?;
            if let Some(rotated) = current.filter(|current| data.is_empty() && inode(current) != inode(file)) {
                *file = rotated;
                data = read_chunk(file).ok()?;
            }
            (!data.is_empty()).then(|| label(data))
        })
    }
}
