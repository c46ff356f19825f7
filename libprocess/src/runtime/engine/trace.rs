//! The record of a simulated run: a hash of all steps, an optional step log, and actor panics.

use std::{fmt::Debug, sync::Arc, time::Duration};

use crate::{lock::Lock, runtime::observers::preview};

/// Maximum number of logged steps. The earliest are kept, to show where two runs diverge.
const LOG_MAX: usize = 200_000;

#[derive(Default)]
struct Recorded {
    hash: u64,
    log: Option<Vec<String>>,
    panics: Vec<String>,
}

/// The record of one simulated run. The run is single-threaded, so formatting under the lock causes no contention.
#[derive(Default)]
pub(crate) struct Trace {
    recorded: Lock<Recorded>,
    /// Each wait of a handler for an actor holds a clone.
    pub(crate) actor_waits: Arc<()>,
}

impl Recorded {
    fn mix(&mut self, value: u64) {
        self.hash = (self.hash.rotate_left(5) ^ value).wrapping_mul(0x517c_c1b7_2722_0a95);
    }

    fn mix_bytes(&mut self, bytes: &[u8]) {
        self.mix(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks::<8>();
        words.iter().for_each(|word| self.mix(u64::from_le_bytes(*word)));
        let mut word = [0; 8];
        word[..rest.len()].copy_from_slice(rest);
        self.mix(u64::from_le_bytes(word));
    }

    fn log(&mut self, line: impl FnOnce() -> String) {
        if let Some(log) = self.log.as_mut().filter(|log| log.len() < LOG_MAX) {
            log.push(line());
        }
    }
}

impl Trace {
    /// `texts`: keep each step as a line, with the text of its message, and hash that too.
    pub(crate) fn new(texts: bool) -> Trace {
        Trace {
            recorded: Lock::new(Recorded { log: texts.then(Vec::new), ..Recorded::default() }),
            actor_waits: Arc::default(),
        }
    }

    /// Records which entry was scheduled at `at`, in ns.
    pub(crate) fn step(&self, at: u64, worker: u32, drawn: usize, of: usize) {
        let mut recorded = self.recorded.lock();
        recorded.mix(at);
        recorded.mix(u64::from(worker) << 48 | (drawn as u64) << 24 | of as u64);
        recorded.log(|| format!("{:?} home {worker} runs entry {drawn} of {of}", Duration::from_nanos(at)));
    }

    /// Records a handled message.
    pub(crate) fn message(&self, worker: u32, to: u64, from: u64, variant: u32, message: &dyn Debug) {
        let mut recorded = self.recorded.lock();
        recorded.mix(u64::from(worker) << 32 | u64::from(variant));
        recorded.mix(to.rotate_left(32) ^ from);
        if recorded.log.is_some() {
            let text = preview::text(message);
            recorded.mix_bytes(text.as_bytes());
            recorded.log(|| format!("  {worker}/{to} handles {text} from {from}"));
        }
    }

    /// Records bytes sent through a pipe. `said` describes them for the log.
    pub(crate) fn sent(&self, pipe: u64, bytes: &[u8], said: impl FnOnce() -> String) {
        let mut recorded = self.recorded.lock();
        recorded.mix(pipe);
        recorded.mix_bytes(bytes);
        recorded.log(|| format!("  {} ({} bytes)", said(), bytes.len()));
    }

    /// Records another event, such as a fault or crash.
    pub(crate) fn event(&self, what: &str) {
        let mut recorded = self.recorded.lock();
        recorded.mix_bytes(what.as_bytes());
        recorded.log(|| format!("  {what}"));
    }

    pub(crate) fn panicked(&self, text: String) {
        self.recorded.lock().panics.push(text);
    }

    pub(crate) fn panics(&self) -> Vec<String> {
        self.recorded.lock().panics.clone()
    }

    pub(crate) fn hash(&self) -> u64 {
        self.recorded.lock().hash
    }

    pub(crate) fn take_log(&self) -> Vec<String> {
        self.recorded.lock().log.take().unwrap_or_default()
    }
}
