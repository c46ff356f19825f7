//! Myriad's REST API. All NodeManagers have the scheduler's role and user, so these decide who may use it.

use libprocess::ui::Listing;
use mesos_driver::{access::Workload, placement::Placed};
use mesos_framework::prelude::*;
use serde::Deserialize;
use serde_json::json;

use crate::{
    Myriad,
    model::{MAX_CONSTRAINTS, MAX_NODES, Node, Rule},
    scheduler::run_of,
    size::Size,
    views::name_of,
};

pub(crate) const ROUTES: &[(&str, &str)] = &[
    ("/api/cluster", "Shows YARN's capacity and demand. PUT flexup and flexdown add and remove NodeManagers."),
    ("/api/config", "The profiles and the settings for scaling."),
    ("/api/nodes", "The NodeManagers, with their capacity and use."),
    ("/api/state", "The tasks of the NodeManagers, by state."),
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Flex {
    profile: String,
    instances: u32,
    /// They are counted before they are compiled.
    constraints: Option<Vec<String>>,
}

impl Flex {
    /// Returns the constraints.
    fn validate(&self) -> Result<Vec<Rule>, ApiError> {
        if !(1..=MAX_NODES).contains(&self.instances) {
            return Err(ApiError::bad_request(format!("instances: expected a number from 1 to {MAX_NODES}")));
        }
        let constraints = self.constraints.as_deref().unwrap_or_default();
        if constraints.len() > MAX_CONSTRAINTS {
            return Err(ApiError::bad_request(format!("constraints: give at most {MAX_CONSTRAINTS}")));
        }
        constraints.iter().map(|text| text.parse::<Rule>().map_err(ApiError::bad_request)).collect()
    }
}

fn accepted(indexes: Vec<u32>) -> Response {
    let nodes = Vec::from_iter(indexes.into_iter().map(name_of));
    Response { status: 202, ..Response::json(&json!({ "instances": nodes.len(), "nodes": nodes })) }
}

pub(crate) fn workload(step: &Step) -> Workload<'_> {
    let settings = step.settings();
    Workload::new(&settings.role, settings.user.as_deref().unwrap_or_default())
}

impl Myriad {
    pub(crate) fn serve(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        let workload = workload(step);
        if !call.approver.sees_workload(&workload) {
            return Err(ApiError::new(403, "you may not view this YARN cluster; ask for a grant in its role"));
        }
        if call.method != "GET" {
            call.approver.check_workload(&workload)?;
        }
        match (call.method, call.path) {
            ("GET", ["api", "cluster"]) => Ok(Response::json(&self.cluster_view(step))),
            ("GET", ["api", "config"]) => Ok(Response::json(&self.config_view(step))),
            ("GET", ["api", "state"]) => Ok(Response::json(&self.state_view())),
            ("GET", ["api", "nodes"]) => match Listing::parse(call.request) {
                Ok(listing) => Ok(Response::json(&listing.page(self.node_views(step)))),
                Err(refusal) => Ok(refusal),
            },
            ("PUT", ["api", "cluster", "flexup"]) => self.flex_up(call.json()?, step),
            ("PUT", ["api", "cluster", "flexdown"]) => self.flex_down(&call.json()?, step),
            ("PUT", ["api", "cluster", "flexupservice" | "flexdownservice"]) => {
                Err(ApiError::bad_request("Myriad runs only NodeManagers; run other services with `mesos service`"))
            }
            _ => Err(call.no_route()),
        }
    }

    fn flex_up(&mut self, flex: Flex, step: &mut Step) -> Result<Response, ApiError> {
        let constraints = flex.validate()?;
        let size = self.flags.profile(&flex.profile).map_err(ApiError::bad_request)?;
        if size == Size::ZERO && self.flags.resource_manager.is_none() {
            return Err(ApiError::bad_request(
                "a NodeManager of size zero cannot grow; start Myriad with --resource_manager",
            ));
        }
        let existing = self.nodes.len() as u32;
        if existing + flex.instances > MAX_NODES {
            let why =
                format!("there are {existing} NodeManagers, and the limit is {MAX_NODES}; ask for fewer, or flex down");
            return Err(ApiError::new(409, why));
        }
        let node = Node { profile: flex.profile, size, constraints, ..Node::default() };
        let added = self.add_nodes(&node, flex.instances, step);
        self.advance(step);
        Ok(accepted(added))
    }

    fn flex_down(&mut self, flex: &Flex, step: &mut Step) -> Result<Response, ApiError> {
        let constraints = flex.validate()?;
        // A node can outlive the definition of its profile.
        if self.nodes.values().all(|node| node.profile != flex.profile) {
            self.flags.profile(&flex.profile).map_err(ApiError::bad_request)?;
        }
        let none_placed = Placed::new(&[], []);
        let mut manual = Vec::new();
        let mut automatic = Vec::new();
        for (index, node) in self.nodes.iter().filter(|(_, node)| node.profile == flex.profile && !node.is_leaving) {
            let satisfies = |rule: &Rule| match run_of(&self.replicas, *index) {
                Some(run) => rule.constraint.allows(&run.site.location, &none_placed),
                None => node.constraints.contains(rule),
            };
            if constraints.iter().all(satisfies) {
                let candidates = if node.is_automatic { &mut automatic } else { &mut manual };
                candidates.push(*index);
            }
        }
        // Scaling may replace an automatic node, so those go last.
        let mut removed = self.remove_nodes(manual, flex.instances, step);
        removed.extend(self.remove_nodes(automatic, flex.instances - removed.len() as u32, step));
        self.advance(step);
        Ok(accepted(removed))
    }
}
