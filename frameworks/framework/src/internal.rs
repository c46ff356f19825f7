//! What only the other crates of this workspace may use. It can change in any release.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use libprocess::{
    Node,
    http::{Request, Response},
    wire::expose_methods,
};
use mesos_driver::placement::{Constraint, Location};
use mesos_protocol::{
    framework::FrameworkInfo,
    ids::{AgentId, TaskId},
    offer::Offer,
    resources::Resources,
    roles::Role,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{
    Framework, Step,
    descriptor::Descriptor,
    fetch::{Fetch, FetchError},
    history::{History, Retention},
    http::ApiError,
    offers::Demand,
    replicas::{Replicas, replica::Replica},
    table::{LoadError, Snapshot, Table},
    tasks::Task,
    testing::Harness,
    volumes::{
        Reserved,
        inventory::Ticket,
        unknown::{Unknown, UnknownVolumes},
    },
};
pub use crate::{
    descriptor::LocalNeeds,
    fetch::{
        opened::Opened,
        service::{MutualTls, Service},
    },
    http::{overview::Overview, redaction::redact_json},
    offers::{
        avoided::Avoid,
        recent::RecentOffers,
        subscription::{RoleChange, Subscription, Work},
    },
    preview::instances::{Instance, InstanceEffect, Size},
    replicas::{
        found::{ActiveTasks, Found},
        homes::OtherPorts,
        stand_in::{Dismissal, Principal},
    },
    sandbox::tail::{Excerpt, File, LastLines},
    ui::SHARED_ASSETS,
    workloads::{
        listing::list_workloads,
        routes::{ROUTE_REASON, RouteReports},
    },
};

pub mod batches {
    pub use crate::table::batches::{commit, put};
}

pub mod capacity {
    pub use crate::capacity::*;
}

pub mod daemon {
    pub use crate::daemon::*;
}

pub mod maintenance {
    pub use crate::maintenance::*;
}

pub mod inventory {
    pub use crate::volumes::inventory::*;
}

pub mod upload {
    pub use crate::upload::*;
}

/// The command with which a simulated scheduler of `F` starts its executors.
pub fn simulated_command<F: Framework>() -> &'static str {
    crate::typed::program::simulated_command::<F>()
}

pub async fn run_typed_tasks<F: Framework>(node: &Node, environment: Vec<(String, String)>) -> libprocess::Exit {
    crate::typed::runner::run::<F>(node, environment).await
}

pub fn check_url(text: &str) -> Result<String, FetchError> {
    crate::fetch::check_url(text)
}

pub fn root_cause(error: impl std::error::Error) -> String {
    crate::fetch::root_cause(error)
}

pub async fn sandbox_json(node: Node, agent: SocketAddr, request: Request) -> Result<Value, ApiError> {
    crate::sandbox::json(node, agent, request).await
}

pub async fn sandbox_stream(node: Node, agent: SocketAddr, request: Request) -> Result<Response, ApiError> {
    crate::sandbox::stream(node, agent, request).await
}

pub fn check_format(key: &str, format: u32, supported: u32) -> Result<(), LoadError> {
    crate::table::check_format(key, format, supported)
}

expose_methods! {
    pub trait DescriptorInternal for Descriptor {
        fn announce(&self, info: FrameworkInfo) -> FrameworkInfo;
    }

    pub trait FetchInternal for Fetch {
        fn open(self) -> impl Future<Output = Result<Opened, FetchError>> + Send;
    }

    pub trait HistoryInternal for History<T> where [T: Serialize + DeserializeOwned] {
        fn load_models(stored: &Snapshot, prefix: &'static str, retention: Retention) -> Result<Self, LoadError>;
    }

    pub trait DemandInternal for Demand {
        fn lenient_constraints(self, constraints: impl IntoIterator<Item = Constraint>) -> Self;
        fn max_per_offer(self, name: &str, limit: u32) -> Self;
        fn allows(&self, location: &Location) -> bool;
        fn new_volume(agent: AgentId, id: String, mebibytes: f64) -> Self;
        fn volumes(self, volumes: BTreeSet<String>) -> Self;
    }

    pub trait StepInternal for Step {
        fn avoid(&mut self, agents: Avoid, is_avoided: bool);
        fn preempt_for(&mut self, owner: &str, free: impl IntoIterator<Item = Offer>, may_end: impl Fn(&Task) -> bool) -> Vec<Task>;
        fn keep_volume(&mut self, id: &str, role: &Role);
        fn volumes_in(&self, resources: &Resources) -> BTreeMap<String, Reserved>;
        fn kill_within(&mut self, id: &TaskId, grace: Duration);
        fn hold_kill(&mut self, id: &TaskId);
        fn hold_new_kill(&mut self, id: &TaskId);
        fn release_kill(&mut self, id: &TaskId);
        fn reconcile(&mut self, id: &TaskId);
        fn lost_volumes(&self, prefix: &str) -> Vec<Unknown>;
        fn is_lost(&self, unknown: &Unknown) -> bool;
        fn undestroyed_volumes(&self) -> &[Unknown];
        fn list_volumes(&mut self) -> Ticket;
        fn await_volumes(&mut self, group: &str, ticket: Ticket) -> bool;
        fn has_searched_tasks(&self) -> bool;
        fn recent_restore(&self) -> Option<&inventory::Restore>;
        fn on_agents_awaited(&mut self);
        fn await_tasks(&mut self, group: &str) -> bool;
        fn release_volume(&mut self, id: &str);
    }

    pub trait ReplicasInternal for Replicas {
        fn stored_size(&self, step: &Step) -> usize;
        fn assigned_agent<'a>(&'a self, index: u32, step: &'a Step) -> Option<(&'a AgentId, &'a str)>;
        fn replace_unknown(&mut self, index: u32, ports: usize, step: &mut Step);
        fn ports_of(unknown: &Unknown, ports: &[u16]) -> Result<Vec<u16>, OtherPorts>;
        fn disband(&mut self, step: &mut Step);
        fn take_over(&mut self, index: u32, found: Found<'_>, active: &ActiveTasks<'_>, step: &mut Step) -> bool;
        fn has_failed(&self, index: u32) -> bool;
        fn principal(&self, index: u32) -> Option<Principal>;
        fn move_to(&mut self, index: u32, stand_in: Replicas, step: &mut Step);
        fn dismiss(self, dismissal: Dismissal, step: &mut Step);
    }

    pub trait ReplicaInternal for Replica {
        fn is_deferred(&self) -> bool;
        fn is_updating(&self) -> bool;
        fn may_have_data(&self) -> bool;
    }

    pub trait TableInternal for Table<T> where [T: Serialize + DeserializeOwned] {
        fn load_models(stored: &Snapshot, prefix: &'static str) -> Result<Self, LoadError>;
    }

    pub trait HarnessInternal for Harness<F> where [F: Framework] {
        fn post_until_refused(&mut self, member: &str, request: impl FnMut(usize) -> Request) -> (usize, String);
        fn fill(&mut self, bytes: usize);
    }

    pub trait ReservedInternal for Reserved {
        fn volume_size(&self) -> f64;
        fn data_set(&self) -> Option<&str>;
        fn created(&self) -> Option<u64>;
    }

    pub trait UnknownInternal for Unknown {
        fn offered(reserved: Reserved, offer: &Offer, now: Duration) -> Self;
    }

    pub trait UnknownVolumesInternal for UnknownVolumes {
        fn add(&mut self, unknown: Unknown) -> bool;
    }
}
