//! Steers the runs of a type's `Deserialize` until every part of the type is known.
//!
//! Each run follows the route from the root to one unknown node, and stops there. serde reaches a field only after it has a
//! value for each earlier field, so those are built, as simply as possible.

use std::{
    fmt,
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
};

use super::{
    Traced, UNKNOWN,
    graph::{Form, Graph, ROOT, TypeName},
    render,
    samples::Samples,
};

/// Maximum number of runs to reach one node.
const RUNS_MAX: usize = 500;

/// Maximum number of runs to build one variant.
const BUILD_ATTEMPTS: usize = 16;

/// Maximum number of nodes.
const NODES_MAX: usize = 20_000;

/// Why a run ends early.
#[derive(Debug, thiserror::Error)]
pub(super) enum Stop {
    /// The type's own error.
    #[error("{0}")]
    Rejected(String),
    /// The explorer has learned what this run can show.
    #[error("the run is over")]
    Done,
}

impl serde::de::Error for Stop {
    fn custom<T: fmt::Display>(cause: T) -> Stop {
        Stop::Rejected(cause.to_string())
    }
}

/// Why a type, or a part of it, cannot be traced. A `place` is the path to a field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "only this workspace uses it")]
pub enum TraceError {
    #[error("its `Deserialize` panicked on a sample value; return an error instead")]
    Panicked,
    #[error("`{place}` follows a field that can have no value")]
    Unreachable { place: String },
    #[error("`{place}` rejects every sample value ({cause}); if it is parsed from text, add a valid text to Wire::SAMPLES")]
    RejectsSamples { place: String, cause: String },
    #[error("`{place}` {cause}")]
    Unsupported { place: String, cause: &'static str },
    #[error("`{place}` uses #[serde(alias)]; remove that")]
    Alias { place: String },
}

/// A node that is being deserialised.
#[derive(Clone, Copy)]
struct Frame {
    node: usize,
    /// The child that leads to the run's target. Without one, a value is being built.
    towards: Option<usize>,
    /// Selects the samples.
    attempt: usize,
}

pub(super) struct Explorer {
    graph: Graph,
    pub(super) samples: Samples,
    /// The rest of the route, with the target first.
    route: Vec<usize>,
    stack: Vec<Frame>,
    last_rejection: Option<TraceError>,
    /// Why the type cannot be traced.
    failure: Option<TraceError>,
    defect: Option<String>,
}

/// Traces the type that `deserialize` reads.
pub(super) fn explore(samples: Samples, deserialize: &dyn Fn(&mut Explorer) -> Option<Stop>) -> Result<Traced, TraceError> {
    let (explorer, gap) = reach_all(samples, deserialize)?;
    Ok(Traced { shape: render::shape(&explorer.graph), gap, defect: explorer.defect })
}

/// Like [`explore`], but fails unless every part is reached.
pub(super) fn explore_whole(
    samples: Samples,
    deserialize: &dyn Fn(&mut Explorer) -> Option<Stop>,
) -> Result<Graph, TraceError> {
    match reach_all(samples, deserialize)? {
        (explorer, None) => Ok(explorer.graph),
        (_, Some(gap)) => Err(gap),
    }
}

/// Also returns why a part stays unknown, if one does.
fn reach_all(
    samples: Samples,
    deserialize: &dyn Fn(&mut Explorer) -> Option<Stop>,
) -> Result<(Explorer, Option<TraceError>), TraceError> {
    let mut explorer = Explorer::new(samples);
    let mut target = ROOT;
    let mut gap = None;
    while target < explorer.graph.nodes.len() {
        let reached = catch_unwind(AssertUnwindSafe(|| explorer.reach(target, deserialize)));
        if let Some(failure) = explorer.failure {
            return Err(failure);
        }
        if let Err(cause) = reached.unwrap_or(Err(TraceError::Panicked)) {
            gap.get_or_insert(cause);
        }
        target += 1;
    }
    Ok((explorer, gap))
}

/// If the type is an enum, finds a variant that is written with a higher position than it is read from. `round_trip` builds a
/// value, and returns the position with which that is written.
pub(super) fn find_shifted_variant(
    samples: Samples,
    round_trip: &dyn Fn(&mut Explorer) -> Result<u32, Stop>,
) -> Option<&'static str> {
    let mut explorer = Explorer::new(samples);
    explorer.build_variant(0, round_trip);
    let Form::Enum(names) = explorer.graph.nodes[ROOT].form else { return None };
    // A skipped variant shifts all later ones, so the last one that can be built decides.
    for (position, name) in names.iter().enumerate().rev() {
        if let Some(written) = (0..BUILD_ATTEMPTS).find_map(|_| explorer.build_variant(position, round_trip)) {
            return (written as usize > position).then_some(name);
        }
    }
    None
}

impl Explorer {
    fn new(samples: Samples) -> Explorer {
        Explorer {
            graph: Graph::new(),
            samples,
            route: Vec::new(),
            stack: Vec::new(),
            last_rejection: None,
            failure: None,
            defect: None,
        }
    }

    fn build_variant(&mut self, position: usize, build: &dyn Fn(&mut Explorer) -> Result<u32, Stop>) -> Option<u32> {
        self.graph.nodes[ROOT].simplest_variant = position;
        self.stack.clear();
        self.enter(ROOT).ok()?;
        catch_unwind(AssertUnwindSafe(|| build(self))).ok()?.ok()
    }

    fn reach(&mut self, target: usize, deserialize: &dyn Fn(&mut Explorer) -> Option<Stop>) -> Result<(), TraceError> {
        self.last_rejection = None;
        for _ in 0..RUNS_MAX {
            if self.graph.nodes[target].form != Form::Unknown {
                return Ok(());
            }
            self.route = self.graph.ancestry(target);
            self.stack.clear();
            // Both results only say whether the run goes on.
            let _ = self.enter(ROOT);
            let stop = deserialize(self);
            let _ = self.leave(stop.as_ref());
            if self.failure.is_some() {
                break;
            }
        }
        let unreachable = || TraceError::Unreachable { place: self.graph.place(target) };
        Err(self.last_rejection.take().unwrap_or_else(unreachable))
    }

    fn top(&self) -> Frame {
        self.stack[self.stack.len() - 1]
    }

    pub(super) fn attempt(&self) -> usize {
        self.top().attempt
    }

    /// Begins to deserialise a node.
    pub(super) fn enter(&mut self, node: usize) -> Result<(), Stop> {
        if self.stack.iter().any(|frame| frame.node == node && frame.towards.is_none()) {
            return Err(self.avoid_recursion());
        }
        let parent = self.stack.last().copied();
        let mut towards = None;
        if parent.is_none_or(|parent| parent.towards == Some(node)) {
            self.route.pop();
            towards = self.route.last().copied();
        }
        // A type may validate its fields together, so they follow its attempts until they reject a sample themselves.
        let attempt = match (self.graph.nodes[node].rejections, parent) {
            (0, Some(parent)) if parent.towards.is_none() => parent.attempt,
            (rejections, _) => rejections,
        };
        self.stack.push(Frame { node, towards, attempt });
        Ok(())
    }

    /// Ends the node that was entered last.
    pub(super) fn leave(&mut self, stop: Option<&Stop>) -> Result<(), Stop> {
        let node = self.top().node;
        self.stack.pop();
        match stop {
            Some(Stop::Rejected(cause)) => Err(self.note_rejection(node, cause)),
            Some(Stop::Done) => Err(Stop::Done),
            None => {
                if self.graph.nodes[node].form == Form::Unknown {
                    self.graph.define(node, Form::UNIT, None);
                }
                let was_on_route = self.stack.last().is_some_and(|parent| parent.towards == Some(node));
                if was_on_route { Err(Stop::Done) } else { Ok(()) }
            }
        }
    }

    fn note_rejection(&mut self, node: usize, cause: &str) -> Stop {
        let place = self.graph.place(node);
        self.last_rejection = Some(TraceError::RejectsSamples { place, cause: cause.to_owned() });
        self.graph.nodes[node].rejections += 1;
        if self.graph.nodes[node].rejections >= self.samples.max_attempts() {
            return self.choose_other_variants();
        }
        Stop::Done
    }

    fn avoid_recursion(&mut self) -> Stop {
        // The cause is a variant, or an attempt that fills a list or an option.
        for frame in self.stack.iter().filter(|frame| frame.towards.is_none()) {
            let rejections = &mut self.graph.nodes[frame.node].rejections;
            if fills_wrappers(*rejections) {
                *rejections += 1;
            }
        }
        self.choose_other_variants()
    }

    fn choose_other_variants(&mut self) -> Stop {
        self.graph.choose_variants(self.samples.max_attempts());
        Stop::Done
    }

    /// Records that the codec cannot read the current node.
    pub(super) fn unreadable(&mut self, cause: &str) -> Stop {
        let place = self.graph.place(self.top().node);
        self.defect.get_or_insert_with(|| format!("`{place}` {cause}"));
        match self.found(Form::Primitive(UNKNOWN), None) {
            Ok(_) => Stop::Rejected(cause.to_owned()),
            Err(stop) => stop,
        }
    }

    /// Gives up on the type because of the current node.
    fn fail(&mut self, cause: &'static str) -> Stop {
        self.failure = Some(TraceError::Unsupported { place: self.graph.place(self.top().node), cause });
        Stop::Done
    }

    /// Records the form of the current node, and returns its children.
    pub(super) fn found(&mut self, form: Form, name: Option<TypeName>) -> Result<Range<usize>, Stop> {
        let node = self.top().node;
        if self.graph.nodes.len() > NODES_MAX || matches!(form, Form::Tuple(length) if length > NODES_MAX) {
            return Err(self.fail("has too many fields; split the type"));
        }
        match self.graph.nodes[node].form {
            Form::Unknown => self.graph.define(node, form, name),
            known if known == form => {}
            _ => return Err(self.fail("has a type that depends on earlier values; use an enum")),
        }
        Ok(self.graph.nodes[node].children.clone())
    }

    /// Like [`Explorer::found`], for a form that may be empty. Returns only the children to deserialise in this run.
    pub(super) fn found_optional(&mut self, form: Form) -> Result<Range<usize>, Stop> {
        let children = self.found(form, None)?;
        let frame = self.top();
        if frame.towards.is_some() || fills_wrappers(frame.attempt) { Ok(children) } else { Ok(0..0) }
    }

    /// The position of the variant to deserialise in this run.
    pub(super) fn choose_variant(&mut self, variants: &Range<usize>) -> Result<usize, Stop> {
        let frame = self.top();
        match frame.towards {
            Some(variant) => Ok(variant - variants.start),
            None if variants.is_empty() => Err(self.choose_other_variants()),
            None => Ok(self.graph.nodes[frame.node].simplest_variant),
        }
    }

    /// Records fields that the type did not read.
    pub(super) fn absent_fields(&mut self, fields: Range<usize>) {
        for field in fields {
            if self.graph.nodes[field].form == Form::Unknown {
                self.graph.define(field, Form::Absent, None);
            }
        }
    }

    /// Records that the enum has no variant at the position of the current node.
    pub(super) fn absent_variant(&mut self) -> Stop {
        self.graph.define(self.top().node, Form::Absent, None);
        self.choose_other_variants()
    }
}

/// Every second attempt offers one element in place of none.
fn fills_wrappers(attempt: usize) -> bool {
    attempt % 2 == 1
}
