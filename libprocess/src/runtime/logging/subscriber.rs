//! Logging to stderr, as text or JSON lines.

use std::{io::IsTerminal, str::FromStr, sync::Arc, time::Duration};

use tracing::{Event, Metadata, Subscriber, level_filters::LevelFilter, span, subscriber::Interest};
use tracing_subscriber::{
    EnvFilter, Layer,
    fmt::{MakeWriter, writer::MakeWriterExt},
    layer::{Context, Filter, SubscriberExt},
    registry::LookupSpan,
};

pub use super::tee::to_stderr_and;
use super::{highest, recent::Recent, stderr, wants};
use crate::runtime::{current::current_slot, mailbox::AnySlot};

/// The log level names.
const WORDS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// A log level, or a filter such as `libprocess=debug,warn`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Level(String);

impl FromStr for Level {
    type Err = String;

    /// # Errors
    /// The message names the invalid part and lists the levels.
    fn from_str(text: &str) -> Result<Level, String> {
        let known = format!("write one of {}, or a filter such as libprocess=debug,warn", WORDS.join(", "));
        for part in text.split(',') {
            // The library would take any other word as a module name, and log only that module.
            let word = part.trim().rsplit_once('=').map_or(part, |(_, level)| level).trim();
            let filters_spans = part.contains('[') && !part.contains('=');
            if !filters_spans && !WORDS.iter().any(|known| word.eq_ignore_ascii_case(known)) {
                return Err(format!("{word:?} is not a log level: {known}"));
            }
        }
        EnvFilter::try_new(text).map_err(|error| format!("{text:?} is not a log filter ({error}): {known}"))?;
        Ok(Level(text.to_owned()))
    }
}

/// Logs to stderr, with colours on a terminal. Logging never blocks: up to 1 MB is buffered, and lines beyond that are dropped
/// and counted. Call [`flush`] before the program exits.
///
/// Only the first call has an effect.
pub fn to_stderr(level: &Level, json: bool) {
    install(level, json, std::io::stderr().is_terminal(), || stderr::Stderr);
}

/// Logs warnings and errors to stderr. Without a `tracing` subscriber such as this one, a program logs nothing.
///
/// `RUST_LOG` sets another level, or a filter such as `libprocess=debug,warn`. The call has no effect if the program already has
/// a subscriber.
pub fn init() {
    let filter = std::env::var("RUST_LOG").ok().filter(|filter| !filter.is_empty());
    let chosen = filter.as_deref().unwrap_or("warn").parse::<Level>();
    let level = chosen.clone().unwrap_or_else(|_| Level("warn".to_owned()));
    // Unbuffered, so that the program need not flush before it exits.
    install(&level, false, std::io::stderr().is_terminal(), std::io::stderr);
    if let Err(why) = chosen {
        tracing::warn!("ignoring RUST_LOG: {why}");
    }
}

pub(super) fn install(
    level: &Level,
    json: bool,
    colours: bool,
    writer: impl for<'a> MakeWriter<'a> + Send + Sync + 'static,
) {
    // openraft logs routine events as errors. A filter that names it, such as `openraft=info`, replaces this default.
    let filter = EnvFilter::new(format!("openraft=off,{}", level.0));
    let log = tracing_subscriber::fmt::layer().with_writer(writer.and(|| Recent));
    let log = match json {
        true => log.json().with_filter(Raised(filter)).boxed(),
        false => log.with_ansi(colours).with_target(false).with_filter(Raised(filter)).boxed(),
    };
    // Not `try_init`, which may also forward what libraries write to the `log` crate.
    drop(tracing::subscriber::set_global_default(tracing_subscriber::registry().with(log)));
}

/// Waits for buffered log lines to be written, up to 500 ms for each destination.
pub fn flush() {
    for queue in [&*stderr::QUEUE].into_iter().chain(super::tee::COPIES.get()) {
        queue.flush(Duration::from_millis(500));
    }
}

/// The program's log filter, plus levels that an operator raised for all Mesos code or for one actor.
struct Raised(EnvFilter);

/// Raised levels apply to our crates and to that of the running actor, but not to their dependencies.
fn is_ours(target: &str) -> bool {
    let is_actors_crate =
        |(_, slot): (u64, Arc<dyn AnySlot>)| (slot.head().kind)().split("::").next() == target.split("::").next();
    ["libprocess", "mesos"].iter().any(|ours| target.starts_with(ours)) || current_slot().is_some_and(is_actors_crate)
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Filter<S> for Raised {
    fn enabled(&self, meta: &Metadata<'_>, cx: &Context<'_, S>) -> bool {
        Filter::enabled(&self.0, meta, cx) || wants(meta.level()) && is_ours(meta.target())
    }

    fn callsite_enabled(&self, meta: &'static Metadata<'static>) -> Interest {
        let own = Filter::<S>::callsite_enabled(&self.0, meta);
        // Called again for each callsite whenever a raised level changes.
        if !own.is_always() && *meta.level() <= highest() { Interest::sometimes() } else { own }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Filter::<S>::max_level_hint(&self.0).map(|own| own.max(highest()))
    }

    fn event_enabled(&self, event: &Event<'_>, cx: &Context<'_, S>) -> bool {
        Filter::event_enabled(&self.0, event, cx)
    }

    fn on_new_span(&self, attributes: &span::Attributes<'_>, id: &span::Id, cx: Context<'_, S>) {
        Filter::on_new_span(&self.0, attributes, id, cx);
    }

    fn on_record(&self, id: &span::Id, values: &span::Record<'_>, cx: Context<'_, S>) {
        Filter::on_record(&self.0, id, values, cx);
    }

    fn on_enter(&self, id: &span::Id, cx: Context<'_, S>) {
        Filter::on_enter(&self.0, id, cx);
    }

    fn on_exit(&self, id: &span::Id, cx: Context<'_, S>) {
        Filter::on_exit(&self.0, id, cx);
    }

    fn on_close(&self, id: span::Id, cx: Context<'_, S>) {
        Filter::on_close(&self.0, id, cx);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use crate::{prelude::*, runtime::logging};

    use super::*;

    /// Keeps the messages of what is logged.
    #[derive(Clone, Default)]
    struct Kept(Arc<Mutex<String>>);

    impl std::io::Write for Kept {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().push_str(&String::from_utf8_lossy(bytes));
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    struct Talker;

    impl Actor for Talker {
        type Args = ();
        type Message = Reply<()>;

        async fn start((): (), _ctx: &mut crate::Context<Self>) -> Result<Self, Exit> {
            Ok(Talker)
        }

        async fn handle(&mut self, reply: Reply<()>, ctx: &mut crate::Context<Self>) -> Result<(), Exit> {
            tracing::debug!("{} speaks", ctx.name());
            reply.send(());
            Ok(())
        }
    }

    #[test]
    fn levels_and_filters_are_read_and_other_words_are_refused_with_those_there_are() {
        for good in ["error", "WARN", "libprocess=debug,warn", "info,actix_server=off", "a::b[span]=trace,off"] {
            assert_eq!(good.parse(), Ok(Level(good.to_owned())));
        }
        for bad in ["loud", "", "libprocess", "libprocess=loud", "info,", "warn,loud", "a[b=debug"] {
            let why = bad.parse::<Level>().unwrap_err();
            assert!(why.contains("off, error, warn, info, debug, trace") && why.contains("libprocess=debug"), "{why}");
        }
    }

    #[test]
    fn one_actor_logs_more_while_the_others_stay_quiet() {
        let kept = Kept::default();
        let writer = kept.clone();
        let log = tracing_subscriber::fmt::layer().with_writer(move || writer.clone()).with_ansi(false);
        // For all threads of this process: actors run on their own.
        let subscriber = tracing_subscriber::registry().with(log.with_filter(Raised(EnvFilter::new("warn"))));
        tracing::subscriber::set_global_default(subscriber).unwrap();
        crate::runtime::os::blocking::wait(async {
            let node = Node::builder().threads(1).start().await.unwrap();
            let (loud, quiet) =
                (node.spawn::<Talker>("loud", ()).await.unwrap(), node.spawn::<Talker>("quiet", ()).await.unwrap());
            let speak = async || {
                loud.ask(|reply| reply, secs(5)).await.unwrap();
                quiet.ask(|reply| reply, secs(5)).await.unwrap();
            };
            speak().await;
            assert_eq!(*kept.0.lock().unwrap(), "");
            logging::raise_actor("loud", Some(tracing::Level::DEBUG));
            speak().await;
            let heard = kept.0.lock().unwrap().clone();
            assert!(heard.contains("loud speaks") && !heard.contains("quiet speaks"), "{heard}");
            logging::raise_actor("loud", None);
            speak().await;
            assert_eq!(*kept.0.lock().unwrap(), heard);
            node.shut_down(secs(1)).await;
        });
    }
}
