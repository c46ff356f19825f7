//! What a generated handler does. Each run of a script has an id, and the scripts that it causes have the following ones.

use std::time::Duration;

use libprocess::prelude::*;

/// A key of one of the two types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Target {
    pub(super) kind: usize,
    pub(super) key: u32,
}

impl Target {
    /// Only these keys forget their events, and they cause no other scripts.
    pub(super) const FIRST_FORGETFUL: u32 = 1_000_000;

    pub(super) fn name(self) -> String {
        self.key.to_string()
    }

    pub(super) fn is_forgetful(self) -> bool {
        self.key >= Target::FIRST_FORGETFUL
    }

    pub(super) fn offset(self, by: u32) -> Target {
        Target { key: self.key + by, ..self }
    }
}

/// Which jobs queue their commits.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Queueing {
    #[default]
    Never,
    Mixed,
    Always,
}

impl Queueing {
    pub(super) fn includes(self, job: &Job) -> bool {
        match self {
            Queueing::Never => false,
            Queueing::Mixed => job.id % 7 < 5,
            Queueing::Always => true,
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Script {
    pub(super) detours: Vec<Detour>,
    pub(super) write: Write,
    pub(super) ending: Ending,
}

/// What a handler does before it writes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Detour {
    Sleep(Duration),
    Pipe(Duration),
    /// Replaces a named pipe whose result may be queued already.
    ReplacedPipe(Duration),
    /// Goes on at the end of a stream, whose items write.
    Stream(Duration),
    Offload,
    /// Stashes the message until this long after its first attempt.
    Stash(Duration),
    /// Reads another key with `ctx.request`, and goes on whatever the result is.
    Request(Target),
    /// So many attempts fail here.
    Fail(u32),
    Panic(u32),
    /// All attempts fail here until the story has ended, and a fix is deployed.
    FailUntilFixed,
}

impl Detour {
    /// Whether the key's later messages may pass this one.
    pub(super) fn leaves_the_handler(self) -> bool {
        matches!(
            self,
            Detour::Pipe(_)
                | Detour::ReplacedPipe(_)
                | Detour::Stream(_)
                | Detour::Offload
                | Detour::Stash(_)
                | Detour::Request(_)
        )
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) enum Write {
    /// The caller gets a reply of this size.
    Read {
        reply: usize,
    },
    #[default]
    Persist,
    /// Replaces the key's padding with one of this size.
    Pad(usize),
    Commit {
        sends: Vec<Send>,
        reminder: Option<Reminder>,
        reply: usize,
    },
    /// With `ctx.remind`, which may run its script more than once.
    Remind(Duration),
    Forget,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Send {
    pub(super) to: Target,
    pub(super) count: u32,
    pub(super) spread: Spread,
    pub(super) script: Script,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Spread {
    OneKey,
    ManyKeys,
    /// To one key, which stashes the messages until it has handled the last.
    Gated,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Reminder {
    pub(super) delay: Duration,
    pub(super) script: Box<Script>,
    /// In the same commit.
    pub(super) is_cancelled: bool,
}

/// What a handler does after its write and its reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum Ending {
    #[default]
    Stay,
    Exit,
    /// Only after a write.
    Panic,
    /// Pipes work that waits for this long, and then reads another key.
    Background(Duration, Target),
    /// Pipes work that waits for this long, and then writes nothing of interest. Its caller repeats the call.
    LateWrite(Duration),
    /// Tells another key what this one has stored.
    Show(Target),
}

/// One run of a script.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) id: u64,
    pub(super) script: Script,
    /// The job is stashed until its key has stored this one.
    pub(super) awaits: Option<u64>,
    /// The number of detours that are behind it.
    pub(super) position: usize,
}

impl Script {
    /// The number of ids that it and the scripts which it causes take.
    pub(super) fn size(&self) -> u64 {
        let caused = match &self.write {
            Write::Commit { sends, reminder, .. } => {
                let sent: u64 = sends.iter().map(|send| u64::from(send.count) * send.script.size()).sum();
                sent + reminder.as_ref().map_or(0, |reminder| reminder.script.size())
            }
            Write::Remind(_) => 1,
            Write::Read { .. } | Write::Persist | Write::Pad(_) | Write::Forget => 0,
        };
        1 + caused
    }

    pub(super) fn stores_its_id(&self) -> bool {
        matches!(self.write, Write::Persist | Write::Pad(_) | Write::Commit { .. })
    }

    pub(super) fn reply_size(&self) -> usize {
        match self.write {
            Write::Read { reply } | Write::Commit { reply, .. } => reply,
            _ => 0,
        }
    }
}

impl Job {
    pub(super) fn new(id: u64, script: Script) -> Job {
        Job { id, script, awaits: None, position: 0 }
    }

    /// The stored messages of its commit, in order.
    pub(super) fn sent(&self) -> Vec<(Target, Job)> {
        let Write::Commit { sends, .. } = &self.script.write else { return Vec::new() };
        let mut jobs = Vec::new();
        let mut next_id = self.id + 1;
        for Send { to, count, spread, script } in sends {
            let size = script.size();
            let last_id = next_id + u64::from(count - 1) * size;
            for number in 0..*count {
                let is_gated = *spread == Spread::Gated && next_id < last_id;
                let job = Job { awaits: is_gated.then_some(last_id), ..Job::new(next_id, script.clone()) };
                jobs.push((if *spread == Spread::ManyKeys { to.offset(number) } else { *to }, job));
                next_id += size;
            }
        }
        jobs
    }

    /// The job of its reminder, which has the last ids.
    pub(super) fn reminded(&self) -> Option<Job> {
        let script = match &self.script.write {
            Write::Commit { reminder: Some(reminder), .. } => (*reminder.script).clone(),
            Write::Remind(_) => Script::default(),
            _ => return None,
        };
        Some(Job::new(self.id + self.script.size() - script.size(), script))
    }
}
