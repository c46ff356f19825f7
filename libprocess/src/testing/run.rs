//! Runs a test once per seed and reports how to replay a failure.

use std::{
    any::Any,
    fs::File,
    io::Write,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    time::Duration,
};

use super::{Faults, Sim, shrink};
use crate::runtime::{
    actor::lifecycle::panic_text,
    engine::{
        faults::Allowed,
        sim::{Limits, Stuck},
    },
    panics,
};

/// The default base for deriving seeds. `MESOS_SEED_BASE` overrides it.
const BASE: u64 = 0x6d65_736f_735f_0001;

/// The default limit on a run's virtual time: 30 days.
const TIME_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// The default limit on a run's steps.
const STEPS_MAX: u64 = 20_000_000;

/// The determinism check reruns the first seed and every tenth after it. A single seed is rerun only if `MESOS_SEED` chose
/// it.
const TWICE_EVERY: usize = 10;

/// The number of further seeds that may run until every requested kind of fault has occurred.
const SPARE_SEEDS: usize = 30;

/// A test's seeds and run limits.
#[derive(Clone, Debug)]
pub struct Seeds {
    seeds: Vec<u64>,
    /// Empty if the test has chosen its seeds.
    spare: Vec<u64>,
    limits: Limits,
    twice: bool,
    /// `MESOS_SEED` selected the seed.
    repeats: bool,
    /// One seed is expected to fail.
    must_fail: bool,
}

/// Derives `n` seeds from `MESOS_SEED_BASE`, or from a fixed default. `MESOS_SEED` selects a single seed instead, and
/// `MESOS_FAULTS` limits its faults. Values are decimal or `0x` hexadecimal; other text, such as a commit id, is hashed.
pub fn seeds(n: u64) -> Seeds {
    let read = |name| std::env::var(name).ok().map(|text: String| parse(&text));
    let chosen = read("MESOS_SEED");
    let (seeds, spare) = match chosen {
        Some(seed) => (vec![seed], Vec::new()),
        None => {
            let mut rng = crate::runtime::engine::Rng::new(read("MESOS_SEED_BASE").unwrap_or(BASE), "seeds");
            let seeds = (0..n).map(|_| rng.bits()).collect();
            (seeds, (0..SPARE_SEEDS).map(|_| rng.bits()).collect())
        }
    };
    let limits = Limits { time: TIME_MAX, steps: STEPS_MAX };
    Seeds { seeds, spare, limits, twice: true, repeats: chosen.is_some(), must_fail: false }
}

fn parse(text: &str) -> u64 {
    let number = match text.strip_prefix("0x") {
        Some(hex) => u64::from_str_radix(hex, 16),
        None => text.parse(),
    };
    number.unwrap_or_else(|_| crate::runtime::engine::Rng::new(0, text).bits())
}

impl Seeds {
    /// Keeps only the first `n` seeds, unless the environment variable `MESOS_TEST_FULL` is set.
    pub fn quick(mut self, n: usize) -> Seeds {
        if std::env::var_os("MESOS_TEST_FULL").is_none() {
            self.seeds.truncate(n);
        }
        self
    }

    /// Uses these seeds, or only `MESOS_SEED` if it is among them.
    pub fn of(seeds: impl IntoIterator<Item = u64>) -> Seeds {
        let (seeds, chosen): (Vec<u64>, Seeds) = (seeds.into_iter().collect(), self::seeds(0));
        let repeats = chosen.seeds.first().is_some_and(|seed| seeds.contains(seed));
        if repeats { chosen } else { Seeds { seeds, spare: Vec::new(), repeats, ..chosen } }
    }

    /// Splits into single seeds, for tests that run each several times.
    pub fn each(&self) -> impl Iterator<Item = Seeds> {
        self.seeds.iter().map(move |seed| Seeds { seeds: vec![*seed], spare: Vec::new(), ..self.clone() })
    }

    /// Fails a run after this much virtual time. Default: 30 days.
    pub fn max_time(mut self, time: Duration) -> Seeds {
        self.limits.time = time;
        self
    }

    /// Fails a run after this many steps. Default: 20 million.
    pub fn max_steps(mut self, steps: u64) -> Seeds {
        self.limits.steps = steps;
        self
    }

    /// Skips the determinism check, for tests that keep state between runs.
    pub fn once(mut self) -> Seeds {
        self.twice = false;
        self
    }

    /// Expects a failure, such as an injected bug, and skips replay hints and shrinking. The caller of [`simulate`] must
    /// catch the panic.
    pub fn must_fail(mut self) -> Seeds {
        self.must_fail = true;
        self
    }
}

/// The result of one run.
#[derive(Debug)]
pub struct Run {
    /// The run's seed.
    pub seed: u64,
    /// A hash of every step.
    pub hash: u64,
    /// Each step as a line, if asked for.
    pub log: Vec<String>,
    /// Elapsed virtual time.
    pub time: Duration,
    /// Number of steps.
    pub steps: u64,
    /// Faults that were injected.
    pub faults: Faults,
    outcome: Result<(), Failure>,
}

struct Failure {
    panic: Box<dyn Any + Send>,
    /// The location of the run's last panic, if any.
    at: Option<String>,
}

impl std::fmt::Debug for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text())
    }
}

impl Failure {
    fn text(&self) -> std::sync::Arc<str> {
        panic_text(&*self.panic)
    }

    /// The failure's signature across runs: the words of its first sentence that contain no digits.
    fn says(&self) -> Vec<String> {
        let text = self.text();
        let end = ["\n", "; ", ". "].into_iter().filter_map(|end| text.find(end)).min().unwrap_or(text.len());
        let words = text[..end].split_whitespace().filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
        words.map(str::to_owned).collect()
    }
}

impl Run {
    /// The failure message, or `None` if the run passed.
    pub fn failure(&self) -> Option<String> {
        self.outcome.as_ref().err().map(|failure| failure.text().to_string())
    }

    /// Whether both runs failed with the same location and signature.
    fn fails_like(&self, other: &Run) -> bool {
        let (Err(one), Err(other)) = (&self.outcome, &other.outcome) else { return false };
        one.at == other.at && one.says() == other.says()
    }
}

/// Totals over all runs of a test.
#[derive(Debug)]
pub struct Report {
    /// Number of runs.
    pub runs: usize,
    /// Total virtual time.
    pub time: Duration,
    /// Total number of steps.
    pub steps: u64,
    /// The faults injected in all runs.
    pub faults: Faults,
}

/// Runs `body` with one seed and logs every step, so that runs can be compared.
pub fn record<B: AsyncFn(Sim)>(seed: u64, body: B) -> Run {
    run(seed, seeds(0).limits, true, &Allowed::default(), &body)
}

/// Enables an injected bug, and returns the first of 200 seeds that exposes it.
#[cfg(test)]
pub(crate) fn found<B: AsyncFn(Sim)>(bug: &'static std::thread::LocalKey<std::cell::Cell<bool>>, body: B) -> Option<u64> {
    let fails = |seed: &u64| run(*seed, seeds(0).limits, false, &Allowed::default(), &body).outcome.is_err();
    bug.set(true);
    let found = (0..200).find(fails);
    bug.set(false);
    found
}

/// Runs `body` once per seed in a fresh simulation, and prints the injected faults. On failure, writes the replay command
/// to stderr and to the file named by `MESOS_FAILURES`, and again after shrinking.
///
/// If a requested kind of fault has not occurred with any of the derived [`seeds`], up to 30 more run until it has.
///
/// # Panics
/// If the body panics, an actor panics unexpectedly ([`Sim::expect_panics`]), or the run deadlocks or exceeds a limit. Also
/// if a repeated seed behaves differently, or a requested kind of fault occurs with no seed.
pub fn simulate<B: AsyncFn(Sim)>(seeds: Seeds, body: B) -> Report {
    let mut report = Report { runs: seeds.seeds.len(), time: Duration::ZERO, steps: 0, faults: Faults::default() };
    let texts = std::env::var_os("MESOS_TRACE").is_some();
    let allowed = allowed();
    // A replayed or fault-limited run need not hit every requested kind of fault.
    let needs_all_faults = !seeds.repeats && allowed.is_any();
    for (at, seed) in seeds.seeds.iter().chain(&seeds.spare).enumerate() {
        if at >= seeds.seeds.len() {
            if !needs_all_faults || report.faults.missing().is_empty() {
                break;
            }
            report.runs += 1;
        }
        let done = run(*seed, seeds.limits, texts, &allowed, &body);
        for line in &done.log {
            println!("{line}");
        }
        report.time += done.time;
        report.steps += done.steps;
        report.faults.add_all(&done.faults);
        let place = format!("seed {} of {}", at + 1, report.runs);
        if done.outcome.is_err() && !seeds.must_fail {
            tell_failure(&place, &done, seeds.limits, &allowed, &body);
        }
        if let Err(failure) = done.outcome {
            resume_unwind(failure.panic);
        }
        if at.is_multiple_of(TWICE_EVERY) && seeds.twice && (report.runs > 1 || seeds.repeats) {
            let again = run(*seed, seeds.limits, false, &allowed, &body);
            if !texts && again.hash != done.hash {
                if !seeds.must_fail {
                    tell_at_once("MESOS_FAILURES", &how_to_repeat(*seed, &allowed));
                }
                eprintln!("{place} ran differently the second time\n{}", how_to_repeat(*seed, &allowed));
                let differs = difference(*seed, seeds.limits, &allowed, &body);
                panic!(
                    "seed {seed:#x} ran differently the second time, so something does not come from the seed: {differs}"
                );
            }
        }
    }
    report.tell_faults(needs_all_faults);
    report
}

impl Report {
    /// Prints the faults. If `complete`, asserts that every requested kind occurred.
    fn tell_faults(&self, complete: bool) {
        if !self.faults.is_empty() {
            println!("injected faults: {}", self.faults);
        }
        let missing = self.faults.missing();
        let (runs, kinds) = (self.runs, missing.join(", "));
        assert!(
            missing.is_empty() || !complete,
            "the test asked for faults that never happened in any of its {runs} runs: {kinds}"
        );
    }
}

/// Prints a failed run's replay command at once, and again after shrinking.
fn tell_failure<B: AsyncFn(Sim)>(place: &str, failed: &Run, limits: Limits, allowed: &Allowed, body: &B) {
    tell_at_once("MESOS_FAILURES", &how_to_repeat(failed.seed, allowed));
    // A shrunk run needs about as many steps. One that takes far more is a different failure.
    let limits = Limits { steps: limits.steps.min(2 * failed.steps), ..limits };
    let fails = |fewer: &Allowed| run(failed.seed, limits, false, fewer, body).fails_like(failed);
    let fewest = if allowed.is_any() { shrink::fewest(&failed.faults, fails) } else { allowed.clone() };
    eprintln!("{place} failed after {:?} of virtual time, injected faults: {}", failed.time, failed.faults);
    // A deadlock does not panic, so its cause has not been printed yet.
    eprintln!("{}", failed.failure().unwrap_or_default());
    eprintln!("{}", how_to_repeat(failed.seed, &fewest));
}

/// The first step at which two runs of a seed differ.
fn difference<B: AsyncFn(Sim)>(seed: u64, limits: Limits, allowed: &Allowed, body: &B) -> String {
    let (one, two) = (run(seed, limits, true, allowed, body).log, run(seed, limits, true, allowed, body).log);
    let at = one.iter().zip(&two).position(|(one, two)| one != two).unwrap_or_else(|| one.len().min(two.len()));
    let line = |log: &[String]| log.get(at).cloned().unwrap_or_else(|| "(nothing)".into());
    format!("at step line {at} one did `{}`, the other `{}`", line(&one).trim(), line(&two).trim())
}

/// Reports a skipped test and the reason, to stderr and to the file named by `MESOS_SKIP_LOG`.
pub fn skip(test: &str, why: &str) {
    tell_at_once("MESOS_SKIP_LOG", &format!("SKIPPED: {test}: {why}"));
}

/// Writes a line that survives this process being killed: to stderr, bypassing the test runner's capture, and to the file
/// that `variable` names.
fn tell_at_once(variable: &str, line: &str) {
    let line = format!("{line}\n");
    // Ignore write errors, which do not change the test's result.
    let _ = std::io::stderr().write_all(line.as_bytes());
    if let Some(path) = std::env::var_os(variable)
        && let Ok(mut file) = File::options().append(true).create(true).open(path)
    {
        let _ = file.write_all(line.as_bytes());
    }
}

/// The command that replays a seed with these fault limits.
fn how_to_repeat(seed: u64, allowed: &Allowed) -> String {
    let thread = std::thread::current();
    let name = thread.name().filter(|name| *name != "main").unwrap_or("TEST").to_owned();
    let package = std::env::var("CARGO_PKG_NAME").unwrap_or_else(|_| "PACKAGE".into());
    let faults = if allowed.is_any() { String::new() } else { format!("MESOS_FAULTS='{allowed}' ") };
    format!("repeat it with: MESOS_SEED={seed:#x} {faults}cargo test -p {package} {name}")
}

/// Parses `MESOS_FAULTS`.
fn allowed() -> Allowed {
    let text = std::env::var("MESOS_FAULTS").unwrap_or_default();
    text.parse().unwrap_or_else(|why| panic!("MESOS_FAULTS: {why}; write it as in the line that a failing seed prints"))
}

fn run<B: AsyncFn(Sim)>(seed: u64, limits: Limits, texts: bool, allowed: &Allowed, body: &B) -> Run {
    let sim = Sim::new(seed, limits, texts, Faults::allowing(allowed.clone()));
    let find_deadlock = |now, next| sim.find_deadlock(now, next);
    let (outcome, at) = panics::noted(|| {
        catch_unwind(AssertUnwindSafe(|| sim.world().run(sim.worker(), body(sim.clone()), &find_deadlock)))
    });
    let unexpected = sim.unexpected_panics();
    let waiting = sim.who_waits();
    sim.close();
    let outcome = match outcome {
        Err(panic) => Err(panic),
        Ok(Err(stuck @ Stuck::Cycle { .. })) => Err(Box::new(stuck.to_string()) as Box<dyn Any + Send>),
        Ok(Err(stuck)) => Err(Box::new(format!("{stuck}{waiting}")) as Box<dyn Any + Send>),
        Ok(Ok(())) => Ok(()),
    };
    let outcome = match (outcome, unexpected.is_empty()) {
        (Ok(()), false) => Err(Box::new(unexpected.join("; ")) as Box<dyn Any + Send>),
        (outcome, clean) => {
            if !clean {
                eprintln!("actors panicked meanwhile: {}", unexpected.join("; "));
            }
            outcome
        }
    };
    let outcome = outcome.map_err(|panic| match sim.last_cycle() {
        Some(cycle) => Box::new(format!("{}\n{cycle}", panic_text(&*panic))),
        None => panic,
    });
    let world = sim.world();
    Run {
        seed,
        hash: world.trace.hash(),
        log: world.trace.take_log(),
        time: world.clock.now(),
        steps: world.steps(),
        faults: sim.faults(),
        outcome: outcome.map_err(|panic| Failure { panic, at }),
    }
}
