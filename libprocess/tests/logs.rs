//! Log output. A separate binary, because the first thread to reach a log statement caches whether it is enabled for all
//! threads, and other tests enable none.

use std::{
    io,
    pin::Pin,
    sync::{Arc, Mutex},
};

use libprocess::{
    prelude::*,
    spans::{Span, SpanSink},
    testing::{Sim, seeds, simulate},
};

/// A log, line by line.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<String>>>);

impl io::Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().push(String::from_utf8_lossy(line).trim_end().to_owned());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The lines logged while `body` runs. All tests use the same level, since they share that cache.
fn logged(body: impl AsyncFn(Sim)) -> Vec<String> {
    let log = Log::default();
    let lines = log.clone();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_max_level(tracing::Level::DEBUG);
    let subscriber = subscriber.with_writer(move || lines.clone()).finish();
    tracing::subscriber::with_default(subscriber, || simulate(seeds(1).once(), body));
    log.0.lock().unwrap().clone()
}

#[derive(Debug)]
enum Do {
    Say(&'static str),
    Panic,
    Fail,
    End,
}

/// A scriptable actor.
struct Puppet;

impl Actor for Puppet {
    type Args = ();
    type Message = Do;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Puppet)
    }

    async fn handle(&mut self, message: Do, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Do::Say(text) => tracing::info!("{text}"),
            Do::Panic => panic!("planted"),
            Do::Fail => return Err(Exit::failed("planted")),
            Do::End => ctx.exit(Exit::Normal),
        }
        Ok(())
    }
}

const NODE: &str = "10.0.0.1:5050";

#[test]
fn every_end_is_logged_with_its_actor_and_reason() {
    let lines = logged(async |sim| {
        sim.expect_panics("planted");
        let node = sim.node(NODE).start().await;
        for (name, message) in [("panics", Do::Panic), ("fails", Do::Fail), ("ends", Do::End)] {
            let actor = node.spawn::<Puppet>(name, ()).await.unwrap();
            actor.tell(message).unwrap();
            node.wait_for_exit(&actor).await;
        }
        let killed = node.spawn::<Puppet>("killed", ()).await.unwrap();
        node.kill(&killed);
        node.wait_for_exit(&killed).await;
        let stopped = node.spawn::<Puppet>("stopped", ()).await.unwrap();
        node.stop(&stopped, secs(1)).await;
    });
    for (level, said) in [
        ("ERROR", "an actor panicked actor=panics text=planted"),
        ("WARN", "actor exited actor=fails exit=failed: planted"),
        ("DEBUG", "actor exited actor=ends exit=normal"),
        ("WARN", "actor exited actor=killed exit=killed"),
        ("DEBUG", "actor exited actor=stopped exit=shutdown"),
    ] {
        let without_location = lines.iter().filter_map(|line| line.split(" location=").next());
        let told = without_location.filter(|line| line.contains(level) && line.ends_with(said)).count();
        assert_eq!(told, 1, "{said}: {lines:?}");
    }
    assert!(lines.iter().any(|line| line.contains(&format!("text=planted location=\"{}:", file!()))), "{lines:?}");
}

/// A sink that stores its spans.
#[derive(Clone, Default)]
struct Kept(Arc<Mutex<Vec<Span>>>);

impl SpanSink for Kept {
    fn take(&self, spans: Vec<Span>) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>> {
        self.0.lock().unwrap().extend(spans);
        Box::pin(std::future::ready(Ok(())))
    }
}

#[test]
fn what_a_handler_logs_names_its_trace() {
    let kept = Kept::default();
    let lines = logged(async |sim| {
        let node = sim.node(NODE).start().await;
        let puppet = node.spawn::<Puppet>("puppet", ()).await.unwrap();
        node.export_spans(0, kept.clone());
        puppet.tell(Do::Say("untraced")).unwrap();
        node.traced("work", || async { puppet.tell(Do::Say("traced")) }).await.unwrap();
        puppet.tell(Do::Say("afterwards")).unwrap();
        sim.clock().advance(secs(3)).await;
    });
    let trace = format!("trace_id=\"{:032x}\"", kept.0.lock().unwrap()[0].trace);
    let line = |word: &str| lines.iter().find(|line| line.ends_with(word)).unwrap();
    let traced = line(" traced");
    assert!(traced.contains("handle{actor=puppet Say trace_id") && traced.contains(&trace), "{traced}");
    assert!(!line("untraced").contains("trace_id") && !line("afterwards").contains("trace_id"), "{lines:?}");
}
