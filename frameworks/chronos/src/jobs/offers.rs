//! Places queued runs on offers.

use mesos_driver::{
    placement::{Available, Location, Matched, Placed},
    prelude::*,
};
use mesos_protocol::task::TaskDraft;

use super::Jobs;
use crate::definition::Definition;

impl Jobs {
    /// Gives each queued run, in order, the first offer that fits. Returns every offer with the tasks to launch on it.
    pub(crate) fn place(&mut self, offers: Vec<Offer>, random: u64) -> Vec<(Offer, Vec<TaskDraft>)> {
        let mut agents: Vec<_> = offers.iter().map(|offer| (Location::of(offer), Available::of(offer))).collect();
        let mut launches: Vec<_> = offers.into_iter().map(|offer| (offer, Vec::new())).collect();
        for (_, _, name) in self.queue.clone() {
            let Some(job) = self.jobs.get_mut(&name) else { continue };
            match first_fit(&job.definition, &mut agents, random) {
                Err(reason) => job.waiting_for = reason,
                Ok((index, matched)) => {
                    let (offer, tasks) = &mut launches[index];
                    self.change(&name, |job, step| {
                        let launched = job.launch(offer, step.now);
                        tasks.extend(launched.map(|(run, task)| job.definition.task(&run, &task, matched)));
                    });
                }
            }
        }
        launches
    }
}

/// If nothing fits, describes the agent that came closest.
fn first_fit(
    job: &Definition,
    agents: &mut [(Location, Available)],
    random: u64,
) -> Result<(usize, Matched), Option<String>> {
    let (needs, placed) = (job.needs(), Placed::default());
    let (mut violated, mut shortages) = (None, Vec::new());
    for (index, (location, available)) in agents.iter_mut().enumerate() {
        // Unlike in Marathon, an agent that lacks the attribute fails UNLIKE too.
        match job.constraints.iter().find(|one| location.get(one.field()).is_none() || !one.allows(location, &placed)) {
            Some(constraint) => violated = Some(constraint),
            None => match available.take(&needs, random) {
                Ok(matched) => return Ok((index, matched)),
                Err(missing) => shortages.push((index, missing)),
            },
        }
    }
    let closest = shortages.iter().min_by_key(|(_, missing)| missing.len()).map(|(index, missing)| {
        let missing: Vec<_> = missing.iter().map(ToString::to_string).collect();
        format!("{} on {}", missing.join("; "), agents[*index].0.hostname())
    });
    Err(closest.or_else(|| Some(format!("no offered agent satisfies {:.200}", violated?.to_string()))))
}
