//! Draws a program's settings, and the steps of its story. Each seed uses only some of the features.

use std::time::Duration;

use libprocess::{Random, prelude::*};

use super::{
    items::Streaming,
    script::{Detour, Ending, Queueing, Reminder, Script, Send, Spread, Target, Write},
};

/// The most scripts that one call causes.
const MAX_SCRIPTS: u64 = 600;
const MAX_SCRIPTS_IN_A_STORY: u64 = 2500;
const MAX_DEPTH: u32 = 4;

#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) instances: u32,
    pub(super) partitions: u32,
    /// The messages in an outbox. An inbox holds twice as many.
    pub(super) outbox: u64,
    pub(super) idle_after: Duration,
    pub(super) max_active: usize,
    pub(super) capacity: usize,
    pub(super) memory_mebibytes: u64,
    /// For each type, until the story has ended.
    pub(super) max_state_bytes: u64,
    pub(super) queueing: Queueing,
    pub(super) streaming: Streaming,
    pub(super) is_short_of_cpu: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Calls {
    pub(super) to: Target,
    pub(super) count: u32,
    pub(super) spread: Spread,
    pub(super) script: Script,
    pub(super) has_idempotency_key: bool,
    pub(super) timeout: Duration,
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// They go on during the later steps.
    Call(Calls),
    /// Starts a follower, which sometimes pauses for this long.
    Follow(Target, Duration),
    Wait(Duration),
    Crash(u32, Duration),
    Wipe(u32),
    Pause(u32, Duration),
    CutOff(u32, Duration),
    StallDisk(u32, Duration),
    PowerCut,
    Update,
    /// An update that gives the second type its other name. Its first attempt lacks `stored_as`.
    Rename,
    /// An update that adds or removes a second projection.
    ToggleProjection,
    RefuseItems(Target),
    Scale(u32),
    BackUp,
    /// The last backup, into so many partitions.
    Restore(u32),
    /// Writes to a new key, and erases it. Meanwhile, an instance other than the first may crash after this time.
    Erase(Option<(u32, Duration)>),
    /// Replaces the data of a forgetful key with a line that has no id.
    Import(Target),
    /// This key of the first type crashes an instance twice, and is parked.
    CrashIn(u32, Target),
    /// An update adds a third type, which stores a text, and another update removes that type from the program.
    DropType,
    /// Deletes the data of all dropped types. An instance may crash after this time.
    DeleteTypes(Option<(u32, Duration)>),
}

#[derive(Clone, Copy, PartialEq)]
enum Feature {
    FanOut,
    Gates,
    Reminders,
    Sleeps,
    Pipes,
    Stashes,
    Requests,
    Failures,
    Bugs,
    Exits,
    Background,
    Forgetting,
    LargeKeys,
    LargeReplies,
    Bursts,
    Faults,
    Changes,
    Backups,
    Erasures,
    Imports,
    Parking,
    DroppedTypes,
    Streams,
}

const FEATURES: [Feature; 23] = {
    use Feature::*;
    [
        FanOut,
        Gates,
        Reminders,
        Sleeps,
        Pipes,
        Stashes,
        Requests,
        Failures,
        Bugs,
        Exits,
        Background,
        Forgetting,
        LargeKeys,
        LargeReplies,
        Bursts,
        Faults,
        Changes,
        Backups,
        Erasures,
        Imports,
        Parking,
        DroppedTypes,
        Streams,
    ]
};

struct Generator<'a> {
    random: &'a Random,
    features: Vec<Feature>,
    keys: u64,
}

pub(super) fn generate(random: &Random) -> (Shape, Vec<Step>) {
    let features = FEATURES.into_iter().filter(|_| random.below(5) < 2).collect();
    let mut generator = Generator { random, features, keys: 0 };
    generator.keys = generator.pick(&[1, 3, 10, 100]);
    let shape = generator.shape();
    let mut steps = Vec::new();
    let mut scripts = 0;
    for _ in 0..10 + random.below(30) {
        let step = generator.step();
        if let Step::Call(calls) = &step {
            scripts += u64::from(calls.count) * calls.script.size();
        }
        if scripts > MAX_SCRIPTS_IN_A_STORY {
            break;
        }
        steps.push(step);
    }
    (shape, steps)
}

impl Generator<'_> {
    fn pick<T: Copy>(&self, values: &[T]) -> T {
        values[self.random.below(values.len() as u64) as usize]
    }

    fn one_in(&self, cases: u64) -> bool {
        self.random.below(cases) == 0
    }

    /// True in one of so many cases, if the seed has the feature.
    fn uses(&self, feature: Feature, cases: u64) -> bool {
        self.features.contains(&feature) && self.one_in(cases)
    }

    fn time(&self) -> Duration {
        self.pick(&[Duration::ZERO, millis(20), millis(400), secs(2), secs(5)])
    }

    fn target(&self) -> Target {
        Target { kind: self.pick(&[0, 0, 1]), key: self.random.below(self.keys) as u32 }
    }

    fn shape(&self) -> Shape {
        let partitions = self.pick(&[1, 1, 2, 3]);
        Shape {
            instances: self.pick(&[1, 3, 3]),
            partitions,
            outbox: self.pick(&[4, 16, 64, 4096]),
            idle_after: self.pick(&[millis(300), secs(3), mins(2)]),
            max_active: self.pick(&[6, 64, 32_768]),
            capacity: self.pick(&[super::MIN_CAPACITY, 512]),
            memory_mebibytes: self.pick(&[24, 128]),
            max_state_bytes: self.pick(&[u64::MAX, u64::MAX, u64::MAX, 20_000 * u64::from(partitions)]),
            queueing: self.pick(&[Queueing::Never, Queueing::Mixed, Queueing::Always]),
            streaming: if self.uses(Feature::Streams, 1) {
                self.pick(&[Streaming::Appends, Streaming::Trims])
            } else {
                Streaming::Never
            },
            is_short_of_cpu: self.pick(&[false, true]),
        }
    }

    fn step(&self) -> Step {
        let instance = self.random.below(5) as u32;
        let outage = self.pick(&[millis(100), secs(3), secs(8)]);
        if self.uses(Feature::Faults, 5) {
            return match self.random.below(7) {
                0 | 1 => Step::Crash(instance, outage),
                2 => Step::Wipe(instance),
                3 => Step::Pause(instance, outage),
                4 => Step::CutOff(instance, outage),
                5 => Step::StallDisk(instance, outage),
                _ => Step::PowerCut,
            };
        }
        if self.uses(Feature::Changes, 12) {
            return match self.random.below(4) {
                0 => Step::Update,
                1 => Step::Rename,
                _ => Step::Scale(self.pick(&[3, 4, 5])),
            };
        }
        if self.uses(Feature::Backups, 7) {
            return if self.one_in(2) { Step::BackUp } else { Step::Restore(self.pick(&[1, 2, 3])) };
        }
        if self.uses(Feature::Erasures, 20) {
            return Step::Erase(self.uses(Feature::Faults, 1).then(|| (instance, self.random.duration(secs(15)))));
        }
        if self.uses(Feature::Imports, 10) {
            return Step::Import(self.forgetful().0);
        }
        if self.uses(Feature::Parking, 30) {
            return Step::CrashIn(instance, Target { kind: 0, ..self.target() });
        }
        if self.uses(Feature::DroppedTypes, 15) {
            let crash = self.uses(Feature::Faults, 2).then(|| (instance, self.random.duration(millis(20))));
            return if self.one_in(2) { Step::DropType } else { Step::DeleteTypes(crash) };
        }
        if self.uses(Feature::Streams, 7) {
            let target = if self.uses(Feature::Forgetting, 3) { self.forgetful().0 } else { self.target() };
            return if self.one_in(6) {
                Step::ToggleProjection
            } else if self.one_in(6) {
                Step::RefuseItems(target)
            } else {
                Step::Follow(target, self.time())
            };
        }
        if self.one_in(3) { Step::Wait(self.time()) } else { Step::Call(self.calls()) }
    }

    fn calls(&self) -> Calls {
        let mut calls = Calls {
            to: self.target(),
            count: if self.uses(Feature::Bursts, 4) { self.pick(&[5, 40, 300]) } else { 1 },
            spread: self.pick(&[Spread::OneKey, Spread::ManyKeys]),
            script: Script::default(),
            has_idempotency_key: self.one_in(2),
            timeout: self.pick(&[secs(1), secs(10), secs(30)]),
        };
        if self.uses(Feature::Forgetting, 5) {
            (calls.to, calls.script) = self.forgetful();
        } else if self.uses(Feature::LargeKeys, 4) {
            calls.count = self.pick(&[1, 3, 10]);
            calls.script.write = Write::Pad(self.pick(&[100_000, 1_000_000, 1_100_000]));
            calls.script.detours = vec![Detour::Sleep(self.time())];
            calls.script.ending = self.pick(&[Ending::Stay, Ending::Background(secs(8), self.target())]);
        } else if self.uses(Feature::LargeReplies, 6) {
            calls.count = self.pick(&[40, 150, 300]);
            calls.script.write = match self.one_in(2) {
                true => Write::Read { reply: 300_000 },
                false => Write::Commit { sends: Vec::new(), reminder: None, reply: self.pick(&[60_000, 70_000]) },
            };
        } else if self.uses(Feature::Background, 8) {
            calls.script.write = Write::Read { reply: 8 };
            calls.script.ending = Ending::LateWrite(self.time() / 10);
        } else {
            calls.script = self.script(MAX_SCRIPTS / u64::from(calls.count), 0);
        }
        calls
    }

    fn forgetful(&self) -> (Target, Script) {
        let target = Target { kind: 0, key: Target::FIRST_FORGETFUL + self.random.below(2) as u32 };
        let write = if self.one_in(2) { Write::Forget } else { Write::Persist };
        (target, Script { detours: self.detours(), write, ending: Ending::Stay })
    }

    /// It causes fewer than `budget` other scripts.
    fn script(&self, budget: u64, depth: u32) -> Script {
        let write = if budget > 1 && depth < MAX_DEPTH && !self.one_in(4) {
            self.commit(budget - 1, depth)
        } else if budget > 1 && self.uses(Feature::Reminders, 3) {
            Write::Remind(self.time())
        } else if self.one_in(4) {
            Write::Read { reply: 0 }
        } else {
            Write::Persist
        };
        let mut script = Script { detours: self.detours(), write, ending: Ending::Stay };
        // Only a stored message or a reminder keeps such work going.
        let is_long = depth == 1 && self.uses(Feature::Pipes, 20);
        if self.uses(Feature::Exits, 6) {
            script.ending = Ending::Exit;
        } else if self.uses(Feature::Failures, 10) && script.stores_its_id() {
            script.ending = Ending::Panic;
        } else if self.uses(Feature::Background, 3) {
            script.ending = Ending::Background(self.time(), self.target());
        } else if self.uses(Feature::Requests, 3) {
            script.ending = Ending::Show(self.target());
        }
        // Each exit starts the key's other work again, so a hundred long scripts that cause one would take hours.
        if is_long && script.size() == 1 && !matches!(script.ending, Ending::Exit | Ending::Panic) {
            script.detours.push(Detour::Pipe(super::JOB_TIME + secs(5)));
        }
        script
    }

    fn commit(&self, mut budget: u64, depth: u32) -> Write {
        let mut reminder = None;
        if self.uses(Feature::Reminders, 3) {
            let script = Box::new(self.script(budget.div_ceil(2), depth + 1));
            budget -= script.size();
            reminder = Some(Reminder { delay: self.time(), script, is_cancelled: self.one_in(5) });
        }
        let mut sends = Vec::new();
        for _ in 0..self.pick(&[1, 1, 2]) {
            if budget > 0 {
                let send = self.send(budget, depth);
                budget -= u64::from(send.count) * send.script.size();
                sends.push(send);
            }
        }
        Write::Commit { sends, reminder, reply: 0 }
    }

    fn send(&self, budget: u64, depth: u32) -> Send {
        let count = if self.uses(Feature::FanOut, 1) { self.pick(&[1, 8, 24, 100]) } else { self.pick(&[1, 1, 3]) };
        let count = count.min(budget);
        if self.uses(Feature::Forgetting, 6) {
            let (to, script) = self.forgetful();
            return Send { to, count: count as u32, spread: Spread::OneKey, script };
        }
        let script = self.script(budget / count, depth + 1);
        let spread = if script.stores_its_id() && self.uses(Feature::Gates, 3) {
            Spread::Gated
        } else {
            self.pick(&[Spread::OneKey, Spread::ManyKeys, Spread::ManyKeys])
        };
        Send { to: self.target(), count: count as u32, spread, script }
    }

    fn detours(&self) -> Vec<Detour> {
        let mut detours = Vec::new();
        for _ in 0..2 {
            let candidates = [
                (Feature::Sleeps, 8, Detour::Sleep(self.time() / 10)),
                (Feature::Pipes, 5, Detour::Pipe(self.time())),
                (Feature::Pipes, 12, Detour::ReplacedPipe(self.time())),
                (Feature::Pipes, 12, Detour::Stream(self.time())),
                (Feature::Pipes, 12, Detour::Offload),
                (Feature::Stashes, 5, Detour::Stash(self.time())),
                (Feature::Requests, 6, Detour::Request(self.target())),
                (Feature::Failures, 12, Detour::Fail(self.pick(&[1, 2]))),
                (Feature::Failures, 12, Detour::Panic(1)),
                (Feature::Bugs, 20, Detour::FailUntilFixed),
            ];
            for (feature, cases, detour) in candidates {
                if self.uses(feature, cases) {
                    detours.push(detour);
                }
            }
        }
        detours
    }
}
