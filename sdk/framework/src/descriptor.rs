//! What the library, the command line and the web UI know about a framework.

use libprocess::ui::Asset;
use mesos_protocol::{framework::FrameworkInfo, labels::FrameworkLabel};

/// A framework's name, port, routes and UI section.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
#[must_use]
pub struct Descriptor {
    /// A lower-case word. It names the leading actor, and by default the framework and its namespace.
    pub name: &'static str,
    /// One line for `--help`.
    pub about: &'static str,
    /// The default port for HTTP and QUIC.
    pub port: u16,
    pub(crate) format: u32,
    pub(crate) routes: &'static [(&'static str, &'static str)],
    pub(crate) local_views: &'static [&'static str],
    pub(crate) authorises_requests: bool,
    pub(crate) orders_writes: bool,
    pub(crate) uses_gpus: bool,
    pub(crate) uses_revocable: bool,
    pub(crate) runs_replicas: bool,
    pub(crate) uses_volumes: bool,
    pub(crate) ui: Option<Section>,
    #[doc(hidden)]
    pub local_needs: LocalNeeds,
    #[doc(hidden)]
    pub records_authors: bool,
}

/// What a built-in framework needs from `mesos local`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "only this workspace uses it")]
pub enum LocalNeeds {
    Nothing,
    /// A port range for each agent.
    Ports,
    /// Those, and the user's `PATH` and `JAVA_HOME` for tasks.
    PortsAndPrograms,
    /// Another system, which `mesos local` does not run.
    OtherSystem,
}

/// A framework's own section of the web UI.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Section {
    pub(crate) title: &'static str,
    pub(crate) main: &'static str,
    pub(crate) assets: &'static [Asset],
}

impl Descriptor {
    /// A framework without routes, whose stored state has format 1.
    pub const fn new(name: &'static str, about: &'static str, port: u16) -> Descriptor {
        Descriptor {
            name,
            about,
            port,
            format: 1,
            routes: &[],
            local_views: &[],
            authorises_requests: false,
            orders_writes: false,
            uses_gpus: false,
            uses_revocable: false,
            runs_replicas: false,
            uses_volumes: false,
            ui: None,
            local_needs: LocalNeeds::Nothing,
            records_authors: true,
        }
    }

    /// Sets the version of the stored state. State with a higher version is refused; [`Framework::load`](crate::Framework::load)
    /// migrates state with a lower one.
    pub const fn format(self, format: u32) -> Descriptor {
        Descriptor { format, ..self }
    }

    /// Serves these paths, each with a line of help, and all paths below them. Viewers may read, and administrators may write.
    pub const fn routes(self, routes: &'static [(&'static str, &'static str)]) -> Descriptor {
        Descriptor { routes, ..self }
    }

    /// Lets every user of the scheduler's host read these [routes](Self::routes) on loopback, in a cluster without users. That
    /// includes every task there, so the responses must hold no variables, output or other private data.
    pub const fn local_views(self, local_views: &'static [&'static str]) -> Descriptor {
        Descriptor { local_views, ..self }
    }

    /// Opens the routes to every user that has a grant. The framework must then check each request with
    /// [`Call::approver`](crate::http::Call::approver).
    pub const fn authorises_requests(self) -> Descriptor {
        Descriptor { authorises_requests: true, ..self }
    }

    /// Declares that the framework can load any first part of a callback's writes, for example because it writes last the key
    /// that makes the others valid. A transaction that exceeds one commit is then committed in parts, and does not fail the
    /// [step](crate::Step).
    pub const fn orders_writes(self) -> Descriptor {
        Descriptor { orders_writes: true, ..self }
    }

    /// Also gets offers from agents with GPUs, which the master withholds from other frameworks.
    pub const fn uses_gpus(self) -> Descriptor {
        Descriptor { uses_gpus: true, ..self }
    }

    /// Also gets offers of revocable resources, for the demands that [accept them](crate::offers::Demand::revocable).
    pub const fn uses_revocable(self) -> Descriptor {
        Descriptor { uses_revocable: true, ..self }
    }

    /// Answers inverse offers and looks after reservations, as [replicas](crate::replicas) need.
    pub const fn runs_replicas(self) -> Descriptor {
        Descriptor { runs_replicas: true, ..self.uses_volumes() }
    }

    /// Looks after reservations, as [`Demand::new_volume`](crate::offers::Demand::new_volume) needs.
    #[doc(hidden)]
    pub const fn uses_volumes(self) -> Descriptor {
        Descriptor { uses_volumes: true, ..self }
    }

    /// Replaces the default page, which shows the launch queue and the tasks, with the module `main` from `assets`.
    pub const fn ui(self, title: &'static str, main: &'static str, assets: &'static [Asset]) -> Descriptor {
        Descriptor { ui: Some(Section { title, main, assets }), ..self }
    }

    #[doc(hidden)]
    pub const fn needs_locally(self, local_needs: LocalNeeds) -> Descriptor {
        Descriptor { local_needs, ..self }
    }

    /// The cluster's users do not define its workloads, so `mesos user remove` does not ask it.
    #[doc(hidden)]
    pub const fn without_authors(self) -> Descriptor {
        Descriptor { records_authors: false, ..self }
    }

    /// Adds the labels by which the command line and the web UI recognise the framework. They also make the master mark
    /// offers from other regions, so the framework can take those.
    #[doc(hidden)]
    pub fn announce(&self, info: FrameworkInfo) -> FrameworkInfo {
        let info = info.capability(mesos_protocol::framework::FrameworkCapability::RegionAware);
        let info = info.label(FrameworkLabel::MarksDefaultMem.key(), "true");
        info.label(FrameworkLabel::Kind.key(), self.name).label(FrameworkLabel::Title.key(), crate::ui::title(self))
    }
}
