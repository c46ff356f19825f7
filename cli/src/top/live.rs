//! The full-screen actor. Draws and polls nodes; its messages are keys, replies and ticks.

use std::{
    collections::BTreeMap,
    io::{self, Stdout},
    net::SocketAddr,
    time::Duration,
};

use libprocess::{
    Actor, Context, Exit, Pid,
    http::{Reader, Request},
    os::blocking,
    time::secs,
};
use ratatui::{
    Terminal,
    backend::CrosstermBackend,
    crossterm::{
        cursor,
        event::{self, Event, KeyEventKind},
        execute,
        terminal::{Clear, ClearType, EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode},
    },
};
use serde_json::Value;

use super::{
    draw::draw,
    rows::{by_node, compare},
    screen::{Act, Inside, NodeLine, Pane, Screen},
};
use crate::{
    args::TopArgs,
    commands::{
        list, list_of,
        trace::{Lines, describe},
        tree::of_nodes,
    },
    failure::Failure,
    remote::{Remote, escaped},
    signals,
};

/// The polling interval.
const EVERY: Duration = secs(1);

/// Configures the terminal, and restores it on drop.
struct Borrowed;

impl Borrowed {
    fn take() -> io::Result<Borrowed> {
        enable_raw_mode()?;
        let borrowed = Borrowed;
        execute!(io::stdout(), EnterAlternateScreen, Clear(ClearType::All), cursor::Hide)?;
        Ok(borrowed)
    }
}

impl Drop for Borrowed {
    fn drop(&mut self) {
        // A closed terminal needs no restoring.
        let _ = execute!(io::stdout(), LeaveAlternateScreen, cursor::Show);
        let _ = disable_raw_mode();
    }
}

/// Shows the screen until the user quits.
pub(super) async fn run(cluster: &Remote, args: &TopArgs) -> Result<(), Failure> {
    let refused =
        |error| Failure::new(format!("cannot use the terminal in full-screen mode: {error}; `--plain` prints a table"));
    let borrowed = Borrowed::take().map_err(refused)?;
    let start = Start { cluster: cluster.clone(), screen: Screen::new(args.sort) };
    let top = cluster.node.spawn::<Top>("top", start).blocking().await.map_err(Failure::new)?;
    let ended = top.clone();
    signals::watch(move |_| drop(ended.tell(Message::Quit)))?;
    let keys = top.clone();
    let thread = std::thread::Builder::new().name("keys".into()).spawn(move || read_keys(event::read, &keys));
    thread.map_err(|error| Failure::new(format!("cannot start a thread: {error}")))?;
    let why = cluster.node.wait_for_exit(&top).await;
    drop(borrowed);
    match why {
        Exit::Normal | Exit::NoSuchActor | Exit::Shutdown => Ok(()),
        why => Err(why.into()),
    }
}

/// Forwards input events until the screen exits, blocking while its mailbox is full.
fn read_keys(mut next: impl FnMut() -> io::Result<Event>, to: &Pid<Message>) {
    let is_there = |message| blocking::wait(to.send(message)).is_ok();
    while let Ok(event) = next() {
        if !is_there(Message::Event(event)) {
            return;
        }
    }
    // Without a keyboard nobody could leave the screen.
    is_there(Message::Quit);
}

#[derive(Clone)]
struct Start {
    cluster: Remote,
    screen: Screen,
}

#[derive(Debug)]
enum Message {
    Event(Event),
    Tick,
    /// The nodes' replies and the request time.
    Answered(Duration, Result<Vec<(SocketAddr, Value)>, Failure>),
    /// The inspected actor's details and mailbox, and its self-reported state.
    Looked(Inside, Result<Value, Failure>, Option<Value>),
    /// A trace was opened.
    Opened(Inside, Result<Reader, Failure>),
    /// The next piece of the trace with that number.
    Traced(u64, Result<Option<Vec<u8>>, String>),
    Quit,
}

/// Owns the terminal and what it shows.
struct Top {
    cluster: Remote,
    screen: Screen,
    terminal: Terminal<CrosstermBackend<Stdout>>,
    /// The previous replies and their time.
    before: Option<(Duration, BTreeMap<String, Value>)>,
    asking: bool,
    /// The trace that is read, its number, and its lines.
    trace: Option<(u64, Reader, Lines)>,
    traces: u64,
}

impl Actor for Top {
    type Args = Start;
    type Message = Message;

    async fn start(start: Start, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let Start { cluster, screen } = start;
        let terminal = Terminal::new(CrosstermBackend::new(io::stdout()))?;
        let mut top = Top { cluster, screen, terminal, before: None, asking: false, trace: None, traces: 0 };
        top.on_tick(ctx);
        ctx.every(EVERY, "tick", || Message::Tick);
        Ok(top)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Event(Event::Key(key)) if key.kind != KeyEventKind::Release => {
                let act = self.screen.on_key(key);
                self.apply(act, ctx);
            }
            // A new size shows with the next drawing.
            Message::Event(_) => {}
            Message::Tick => self.on_tick(ctx),
            Message::Answered(at, answers) => self.on_answered(at, answers),
            Message::Looked(of, detail, state) => self.on_looked(&of, detail, state),
            Message::Opened(of, stream) => self.on_opened(&of, stream, ctx),
            Message::Traced(number, piece) => self.on_traced(number, piece, ctx),
            Message::Quit => ctx.exit(Exit::Normal),
        }
        self.terminal.draw(|frame| draw(frame, &self.screen))?;
        Ok(())
    }
}

impl Top {
    fn apply(&mut self, act: Act, ctx: &mut Context<Self>) {
        match act {
            Act::Stay => {}
            Act::Quit => ctx.exit(Exit::Normal),
            Act::Look => self.look(ctx),
            Act::Trace => self.open_trace(ctx),
            Act::Leave => self.trace = None,
        }
    }

    fn on_tick(&mut self, ctx: &mut Context<Self>) {
        // Keep one poll in flight, so slow nodes are polled less often.
        if !std::mem::replace(&mut self.asking, true) {
            let (cluster, view) = (self.cluster.clone(), self.screen.sort.view());
            let ask = async move {
                let at = cluster.node.clock().now();
                (at, of_nodes(&cluster, &view).await)
            };
            ctx.pipe(ask, |(at, answers)| Message::Answered(at, answers));
        }
        if self.screen.inside.is_some() && !self.screen.paused {
            self.look(ctx);
        }
    }

    fn on_answered(&mut self, at: Duration, answers: Result<Vec<(SocketAddr, Value)>, Failure>) {
        self.asking = false;
        let answers = match answers {
            Ok(answers) => answers,
            Err(failure) => {
                self.screen.trouble = Some(failure.why);
                return;
            }
        };
        self.screen.trouble = None;
        let (then, before) = self.before.take().unwrap_or_default();
        let seconds = at.saturating_sub(then).as_secs_f64().max(0.001);
        let of = |node: &str| before.get(node);
        let (mut rows, mut nodes) = (Vec::new(), Vec::new());
        for (node, answer) in &answers {
            let name = node.to_string();
            nodes.push(node_line(&name, of(&name), answer));
            rows.extend(compare(&name, of(&name), answer, seconds));
        }
        self.screen.refresh(nodes, rows);
        self.before = Some((at, by_node(answers)));
    }

    /// Requests the inspected actor's details.
    fn look(&self, ctx: &mut Context<Self>) {
        let Some((of, node)) = self.inside() else { return };
        let cluster = self.cluster.clone();
        let wants_state = of.pane == Pane::State;
        let ask = async move {
            let name = escaped(&of.id);
            let detail = cluster.json(node, &format!("/inspect/mailbox/{name}")).await;
            let state = match wants_state {
                true => cluster.json(node, &format!("/inspect/state/{name}")).await.ok(),
                false => None,
            };
            (of, detail, state)
        };
        ctx.pipe(ask, |(of, detail, state)| Message::Looked(of, detail, state));
    }

    /// The inspected actor, without its contents, and the address of its node.
    fn inside(&self) -> Option<(Inside, SocketAddr)> {
        let inside = self.screen.inside.as_ref()?;
        let of = Inside { id: inside.id.clone(), node: inside.node.clone(), pane: inside.pane, ..Inside::default() };
        Some((of, inside.node.parse().ok()?))
    }

    fn on_looked(&mut self, of: &Inside, detail: Result<Value, Failure>, state: Option<Value>) {
        let Some(inside) = self.screen.inside.as_mut().filter(|inside| is_same(inside, of)) else { return };
        match detail {
            Ok(detail) => inside.detail = detail,
            Err(failure) => self.screen.trouble = Some(failure.why),
        }
        inside.state = state.or(inside.state.take());
    }

    fn open_trace(&mut self, ctx: &mut Context<Self>) {
        if self.trace.is_some() {
            return;
        }
        let Some((of, node)) = self.inside() else { return };
        let cluster = self.cluster.clone();
        let ask = async move {
            let stream = cluster.stream(node, Request::get(&format!("/inspect/trace/{}", escaped(&of.id)))).await;
            (of, stream)
        };
        ctx.pipe(ask, |(of, stream)| Message::Opened(of, stream));
    }

    fn on_opened(&mut self, of: &Inside, stream: Result<Reader, Failure>, ctx: &mut Context<Self>) {
        // Dropping the reader also stops the trace on its node.
        if !self.screen.inside.as_ref().is_some_and(|inside| is_same(inside, of)) {
            return;
        }
        match stream {
            Ok(stream) => {
                self.traces += 1;
                self.trace = Some((self.traces, stream, Lines::default()));
                self.read_trace(ctx);
            }
            Err(failure) => self.screen.trouble = Some(failure.why),
        }
    }

    fn read_trace(&self, ctx: &mut Context<Self>) {
        let Some((number, stream, _)) = &self.trace else { return };
        let (number, stream) = (*number, stream.clone());
        let read = async move { stream.read().await.map_err(|why| why.to_string()) };
        ctx.pipe(read, move |piece| Message::Traced(number, piece));
    }

    fn on_traced(&mut self, number: u64, piece: Result<Option<Vec<u8>>, String>, ctx: &mut Context<Self>) {
        let Some((present, _, lines)) = self.trace.as_mut() else { return };
        if *present != number {
            return;
        }
        match piece {
            Ok(Some(bytes)) => {
                for line in lines.feed(&bytes) {
                    self.screen.traced(describe(&line));
                }
                self.read_trace(ctx);
            }
            Ok(None) => self.trace = None,
            Err(why) => {
                self.trace = None;
                self.screen.trouble = Some(why);
            }
        }
    }
}

fn is_same(one: &Inside, two: &Inside) -> bool {
    one.id == two.id && one.node == two.node
}

/// A node's summary, with thread utilization between two replies.
fn node_line(address: &str, before: Option<&Value>, answer: &Value) -> NodeLine {
    if let Some(why) = answer["error"].as_str() {
        return NodeLine { address: address.to_owned(), error: Some(why.to_owned()), ..NodeLine::default() };
    }
    let uptime = |answer: &Value| answer["node"]["uptime_secs"].as_f64().unwrap_or(0.0);
    // The shares count from the start of the node.
    let busy = |answer: &Value| -> BTreeMap<u64, f64> {
        let thread = |pair: &Value| Some((pair[0].as_u64()?, pair[1].as_f64()? * uptime(answer)));
        list(answer, "threads").filter_map(thread).collect()
    };
    let (then, earlier) = before.map_or((0.0, BTreeMap::new()), |before| (uptime(before), busy(before)));
    let seconds = (uptime(answer) - then).max(0.001);
    let share = |(thread, busy): (u64, f64)| (busy - earlier.get(&thread).copied().unwrap_or(0.0)) / seconds * 100.0;
    let threads = busy(answer).into_iter().map(share).map(|percent| percent.clamp(0.0, 100.0)).collect();
    let actors = list_of(&answer["actors"]).count() as u64 + answer["left_out"].as_u64().unwrap_or(0);
    NodeLine { address: address.to_owned(), threads, actors, error: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use libprocess::{Node, testing::Probe, time::millis};
    use serde_json::json;
    use std::sync::{
        Arc,
        atomic::{AtomicU16, Ordering},
    };

    #[test]
    fn a_screen_that_stands_still_gets_every_key_afterwards() {
        blocking::wait(async {
            let node = Node::builder().threads(1).start().await.unwrap();
            let mut screen = Probe::<Message>::small(&node, "screen", 2).await;
            node.suspend(&screen.pid(), true);
            let (read, to) = (Arc::new(AtomicU16::new(0)), screen.pid());
            let typed = read.clone();
            let next = move || match typed.fetch_add(1, Ordering::Relaxed) {
                n @ 0..10 => Ok(Event::Resize(n, n)),
                _ => Err(io::Error::other("the terminal is gone")),
            };
            let keys = std::thread::spawn(move || read_keys(next, &to));
            while read.load(Ordering::Relaxed) < 3 {
                node.sleep(millis(1)).await;
            }
            node.suspend(&screen.pid(), false);
            for n in 0..10 {
                let event = screen.next(secs(20)).await;
                assert!(matches!(event, Message::Event(Event::Resize(at, _)) if at == n), "{event:?} instead of {n}");
            }
            assert!(matches!(screen.next(secs(20)).await, Message::Quit));
            keys.join().unwrap();
            node.shut_down(secs(1)).await;
        });
    }

    #[test]
    fn threads_are_as_busy_as_they_were_since_the_last_answer() {
        let at = |uptime: f64, share: f64| json!({ "node": { "uptime_secs": uptime }, "threads": [[0, share]], "actors": [1, 2], "left_out": 5 });
        let line = node_line("n", Some(&at(10.0, 0.1)), &at(12.0, 0.25));
        assert_eq!((line.threads.iter().map(|busy| busy.round()).collect::<Vec<_>>(), line.actors), (vec![100.0], 7));
        assert_eq!(node_line("n", None, &json!({ "error": "silent" })).error.as_deref(), Some("silent"));
    }
}
