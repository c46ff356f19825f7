//! The HAProxy that `mesos lb` runs.

use std::{fs, path::PathBuf};

use mesos_conformance::http;

use super::{RealCluster, daemons::Daemon};
use crate::workloads::{files::service_port, steps::Service, world::REQUEST_TIMEOUT};

impl RealCluster {
    pub(super) fn balancer_file(&self) -> PathBuf {
        self.testbed.path("haproxy.cfg")
    }

    /// `mesos lb` replaces the file once HAProxy has loaded the new text.
    pub(in crate::workloads) fn balancer_configuration(&self) -> Option<String> {
        fs::read_to_string(self.balancer_file()).ok()
    }

    /// Sends one request, without a retry. A task answers with the name of its service.
    pub(in crate::workloads) fn request_through_balancer(&self, service: Service) -> Result<(), String> {
        let address = format!("{}:{}", Daemon::Balancer.ip(), service_port(service));
        match http::get(&address, "/", REQUEST_TIMEOUT) {
            Ok(response) if response.status == 200 && response.body == service.name() => Ok(()),
            Ok(response) => Err(format!("the response is {response:?}")),
            Err(error) => Err(error.to_string()),
        }
    }
}
