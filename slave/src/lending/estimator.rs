//! Resource estimator: measures the containers, and tells the agent how much it can lend.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use libprocess::prelude::*;
use mesos_containerizer::Usage;
use mesos_protocol::{ids::ContainerId, resources::Resources, values::MiB};

use super::{
    CONTROLLER, Holdings, Request,
    load::{Load, Meter, ResourceLoad},
};
use crate::{agent, sampler::Sampler};

const INTERVAL: Duration = secs(1);
const AGENT_TIMEOUT: Duration = secs(5);

/// Resources are lent once they were idle in this many consecutive measurements.
const WINDOW: usize = 5;

/// An estimate is a whole number of steps, so that noise does not reach the master. This many make the agent's total.
const STEPS: f64 = 20.0;

/// Steps that are never lent, so that owners can grow a little without an eviction.
const HEADROOM_STEPS: f64 = 2.0;

#[derive(Clone)]
pub(super) struct Args {
    pub(super) agent: Pid<agent::Message>,
    pub(super) sampler: Sampler,
}

#[derive(Debug)]
pub(super) enum Message {
    Measure,
    Measured(Result<(Holdings, BTreeMap<ContainerId, Usage>), AskError>),
}

pub(super) struct Estimator {
    args: Args,
    controller: Option<Pid<Load>>,
    meter: Meter,
    recent: VecDeque<Load>,
}

impl Actor for Estimator {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.after(INTERVAL, "measure", Message::Measure);
        Ok(Estimator { args, controller: ctx.node().find(CONTROLLER), meter: Meter::default(), recent: VecDeque::new() })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Measure => ctx.pipe(measure(self.args.clone()), Message::Measured),
            Message::Measured(outcome) => {
                match outcome {
                    Ok((holdings, measured)) => self.on_measured(holdings, measured),
                    Err(error) => tracing::debug!(%error, "the agent did not list its containers"),
                }
                ctx.after(INTERVAL, "measure", Message::Measure);
            }
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let last = self.recent.back();
        Inspection(serde_json::json!({
            "estimate": self.estimate().to_string(),
            "cpus_used_by_owners": last.map(|load| load.cpus.used),
            "mem_used_by_owners": last.map(|load| load.mem.used),
        }))
    }
}

impl Estimator {
    fn on_measured(&mut self, holdings: Holdings, measured: BTreeMap<ContainerId, Usage>) {
        let load = self.meter.next_load(holdings, measured);
        if self.recent.len() == WINDOW {
            self.recent.pop_front();
        }
        self.recent.push_back(load.clone());
        // The estimate goes first, so that the master does not offer an evicted task's resources again.
        let _ = self.args.agent.tell(agent::Message::Lending(Request::Estimate(self.estimate())));
        if let Some(controller) = &self.controller {
            let _ = controller.tell(load);
        }
    }

    fn estimate(&self) -> Resources {
        let cpus = self.recent.iter().map(|load| lendable(&load.cpus)).reduce(f64::min).unwrap_or(0.0);
        let mem = self.recent.iter().map(|load| lendable(&load.mem)).reduce(f64::min).unwrap_or(0.0);
        Resources::none().cpus(cpus).mem(MiB(mem as u64)).map(|resource| resource.revocable(true))
    }
}

async fn measure(args: Args) -> Result<(Holdings, BTreeMap<ContainerId, Usage>), AskError> {
    let holdings = args.agent.ask(|reply| agent::Message::Lending(Request::Holdings(reply)), AGENT_TIMEOUT).await?;
    let running = holdings.containers.iter().filter(|holder| !holder.is_starting).map(|holder| holder.id.clone()).collect();
    let measured = args.sampler.measure(running).await;
    Ok((holdings, measured))
}

fn lendable(load: &ResourceLoad) -> f64 {
    if load.total == 0.0 {
        return 0.0;
    }
    let step = load.total / STEPS;
    let excess: f64 = load.loans.iter().map(|loan| loan.excess).sum();
    let busy_steps = ((load.used + load.unmeasured + excess) / step).round();
    (STEPS - HEADROOM_STEPS - busy_steps).max(0.0) * step
}
