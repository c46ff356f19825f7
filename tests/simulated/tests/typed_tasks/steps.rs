//! What a user, an operator or a fault may do. Each seed uses a random subset of the features.

use std::time::Duration;

use libprocess::{Random, prelude::*};

use super::program::{Action, Build, Bulk, MAX_STEPS, Payload, Script};

/// A number that selects a job, an attempt or an agent is taken modulo their count.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// So many jobs with this script.
    Submit(Script, u32),
    Write(Bulk),
    Cancel(usize),
    /// `mesos kill` of an attempt.
    Kill(usize),
    /// The process of an attempt dies.
    Abort(usize),
    Wait(Duration),
    /// With this pause between the two schedulers.
    Deploy(Build, Duration),
    CrashScheduler(usize, Duration),
    RestartMaster(Duration),
    RestartAgent(usize, Duration),
    RebootAgent(usize, Duration),
    CutOff(usize, Duration),
}

impl Step {
    /// Whether it may lose an attempt, or its last updates.
    pub(super) fn is_fault(&self) -> bool {
        !matches!(self, Step::Submit(..) | Step::Cancel(_) | Step::Kill(_) | Step::Wait(_))
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Feature {
    Failures,
    Checkpoints,
    Messages,
    EndlessTasks,
    OwnProcesses,
    Payloads,
    Bursts,
    Kills,
    Aborts,
    Deploys,
    Outages,
    LostAgents,
    BulkWrites,
}

const FEATURES: [Feature; 13] = {
    use Feature::*;
    [
        Failures,
        Checkpoints,
        Messages,
        EndlessTasks,
        OwnProcesses,
        Payloads,
        Bursts,
        Kills,
        Aborts,
        Deploys,
        Outages,
        LostAgents,
        BulkWrites,
    ]
};

struct Generator<'a> {
    random: &'a Random,
    features: Vec<Feature>,
}

/// Returns the number of agents, and the steps.
pub(super) fn generate(random: &Random) -> (u8, Vec<Step>) {
    let mut features = FEATURES.to_vec();
    features.retain(|_| random.below(2) == 0);
    let generator = Generator { random, features };
    (generator.pick(&[1, 2, 3]), (0..10 + random.below(MAX_STEPS as u64 - 10)).map(|_| generator.step()).collect())
}

impl Generator<'_> {
    fn pick<T: Copy>(&self, values: &[T]) -> T {
        values[self.random.below(values.len() as u64) as usize]
    }

    /// True in one of so many cases, if the seed has the feature.
    fn uses(&self, feature: Feature, cases: u64) -> bool {
        self.features.contains(&feature) && self.random.below(cases) == 0
    }

    fn time(&self) -> Duration {
        self.pick(&[Duration::ZERO, millis(20), millis(400), secs(3), secs(15)])
    }

    fn step(&self) -> Step {
        let choice = self.random.below(4) as usize;
        if self.uses(Feature::Kills, 8) {
            self.pick(&[Step::Cancel, Step::Kill])(self.pick(&[choice, 7 * choice]))
        } else if self.uses(Feature::Aborts, 10) {
            Step::Abort(choice)
        } else if self.uses(Feature::Deploys, 8) {
            Step::Deploy(self.pick(&[Build::First, Build::Converting, Build::Careless]), self.time())
        } else if self.uses(Feature::Outages, 7) {
            match self.random.below(3) {
                0 => Step::CrashScheduler(choice % 2, self.time()),
                1 => Step::RestartMaster(self.time()),
                _ => Step::RestartAgent(choice, self.time()),
            }
        } else if self.uses(Feature::LostAgents, 10) {
            self.pick(&[Step::RebootAgent, Step::CutOff])(choice, self.time())
        } else if self.uses(Feature::BulkWrites, 12) {
            let (keys, value_bytes) = self.pick(&[(1024, 1), (1025, 1), (4, 250_000), (5, 250_000)]);
            Step::Write(Bulk { keys, value_bytes, is_divided: self.random.below(3) == 0 })
        } else if self.random.below(2) == 0 {
            Step::Wait(self.time())
        } else if self.uses(Feature::Bursts, 4) {
            Step::Submit(Script { payload: Payload::Unit, ..self.script() }, 10)
        } else {
            Step::Submit(self.script(), 1)
        }
    }

    fn script(&self) -> Script {
        let mut actions = Vec::new();
        for _ in 0..self.random.below(4) {
            let candidates = [
                (Feature::Checkpoints, 2, Action::Checkpoint),
                (Feature::Messages, 3, Action::Converse),
                (Feature::Failures, 4, Action::Fail(self.pick(&[1, 2, 3]))),
                (Feature::Failures, 8, Action::Panic(self.pick(&[1, 5]))),
                (Feature::EndlessTasks, 12, self.pick(&[Action::Idle, Action::Hang])),
            ];
            actions.push(Action::Sleep(self.time()));
            for (feature, cases, action) in candidates {
                if self.uses(feature, cases) {
                    actions.push(action);
                }
            }
        }
        let payload = if self.uses(Feature::Payloads, 1) { self.payload(true) } else { Payload::Unit };
        Script { actions, payload, needs_own_process: self.uses(Feature::OwnProcesses, 3) }
    }

    fn payload(&self, is_top: bool) -> Payload {
        let float = self.pick(&[self.random.unit(), -0.0, f64::MIN_POSITIVE, f64::MAX, f64::NAN, f64::NEG_INFINITY]);
        match self.random.below(if is_top { 13 } else { 8 }) {
            0 | 1 => Payload::Float(float),
            2 | 3 => Payload::Optional(self.pick(&[None, Some(None), Some(Some(float))])),
            4 | 5 => Payload::Text(self.pick(&["", "\0\"\\\n", "héllo"]).to_owned()),
            6 | 7 => Payload::Pairs((0..self.pick(&[0, 1])).map(|key| ((key, key), i128::MIN)).collect()),
            8..12 => Payload::List((0..self.random.below(3)).map(|_| self.payload(false)).collect()),
            _ => Payload::Size(self.pick(&[1000, 300_000, 1_100_000])),
        }
    }
}
