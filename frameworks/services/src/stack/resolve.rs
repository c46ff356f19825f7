//! Fills in the members of a service that depend only on the options.

use mesos_executors::backups::SECRET_VARIABLE;
use mesos_protocol::messages::task_nodes::READY_FILE;
use minijinja::Value;

use super::{Param, Security, Service, values::Scalar};
use crate::template::{Format, Renderer};

pub(crate) struct Resolver<'a>(pub(crate) &'a Value);

impl Resolver<'_> {
    pub(crate) fn text(&self, member: &str, text: &mut String) -> Result<(), String> {
        *text = Renderer::new(self.0).render(member, text, Format::Line)?;
        Ok(())
    }

    fn param<T: Scalar>(&self, member: &str, param: &mut Param<T>) -> Result<(), String> {
        if let Param::Template(text) = param {
            self.text(member, text)?;
            *param = Param::Value(T::parse(text).map_err(|why| format!("{member}: {why}"))?);
        }
        Ok(())
    }

    fn optional<T: Scalar>(&self, member: &str, param: &mut Option<Param<T>>) -> Result<(), String> {
        match param {
            Some(param) => self.param(member, param),
            None => Ok(()),
        }
    }

    pub(crate) fn list(&self, member: &str, list: &mut Vec<String>) -> Result<(), String> {
        for text in list.iter_mut() {
            self.text(member, text)?;
        }
        list.retain(|text| !text.is_empty());
        Ok(())
    }
}

impl Security {
    pub(crate) fn resolve(&mut self, context: &Value) -> Result<(), String> {
        let resolver = Resolver(context);
        resolver.param("security.auth", &mut self.auth)?;
        resolver.param("security.tls", &mut self.tls)?;
        for value in self.client.values_mut() {
            resolver.text("security.client", &mut value.0)?;
        }
        Ok(())
    }
}

/// Succeeds if an actor node has touched its file in the last 20 seconds.
pub(super) fn node_check() -> String {
    freshness_check(READY_FILE, 20)
}

pub(super) fn freshness_check(file: &str, seconds: u32) -> String {
    format!("test -e {file} && test $(($(date +%s) - $(date -r {file} +%s))) -lt {seconds}")
}

impl Service {
    /// Whether the program's actor node decides its readiness.
    pub(crate) fn has_node_check(&self) -> bool {
        self.ready.as_ref().and_then(|check| check.command.as_ref()).is_some_and(|command| command.0 == node_check())
    }

    /// Also turns each dependency into an alias and `STACK.SERVICE`. An error starts with the member's name.
    pub(crate) fn resolve(&mut self, stack: &str, context: &Value) -> Result<(), String> {
        let resolver = Resolver(context);
        resolver.param("instances", &mut self.instances)?;
        resolver.param("cpus", &mut self.cpus)?;
        resolver.optional("mem", &mut self.mem)?;
        resolver.param("disk", &mut self.disk)?;
        resolver.optional("volume", &mut self.volume)?;
        resolver.optional("max_unavailable", &mut self.max_unavailable)?;
        resolver.list("fetch", &mut self.fetch)?;
        if let Some(image) = &mut self.image {
            resolver.text("image", image)?;
        }
        self.image.take_if(|image| image.is_empty());
        if let Some(url) = &mut self.client_url {
            resolver.text("client_url", url)?;
        }
        self.client_url.take_if(|url| url.is_empty());
        for port in &mut self.ports {
            resolver.param("ports", &mut port.0.number)?;
            resolver.param("ports", &mut port.0.service_port)?;
        }
        for (member, secrets) in [("secrets", &mut self.secrets), ("secret_files", &mut self.secret_files)] {
            for name in secrets.values_mut() {
                resolver.text(member, name)?;
            }
            secrets.retain(|_, name| !name.is_empty());
        }
        if let Some(backup) = &mut self.backup {
            resolver.text("backup.to", &mut backup.to)?;
            resolver.text("backup.schedule", &mut backup.schedule)?;
            resolver.text("backup.secret", &mut backup.secret)?;
            resolver.param("backup.keep", &mut backup.keep)?;
            if !backup.secret.is_empty() {
                self.secrets.insert(SECRET_VARIABLE.to_owned(), backup.secret.clone());
            }
        }
        for (name, job) in &mut self.jobs {
            resolver.text(&format!("jobs.{name:.60}.schedule"), &mut job.schedule)?;
        }
        for label in self.labels.values_mut() {
            resolver.text("labels", &mut label.0)?;
        }

        if self.keyed {
            self.expand_keyed()?;
        }
        if (self.actors || self.scheduler) && self.ready.is_none() {
            self.ready = Some(super::Check { command: Some(super::Text(node_check())), ..Default::default() });
        }

        let placement = &mut self.placement;
        resolver.param("placement.one_per_agent", placement.one_per_agent.get_or_insert_default())?;
        resolver.list("placement.spread", &mut placement.spread)?;
        for part in placement.constraints.iter_mut().flatten() {
            resolver.text("placement.constraints", &mut part.0)?;
        }

        if let Some(autoscale) = &mut self.autoscale {
            resolver.param("autoscale.min", &mut autoscale.min)?;
            resolver.param("autoscale.max", &mut autoscale.max)?;
            resolver.optional("autoscale.cpu", &mut autoscale.cpu)?;
            resolver.optional("autoscale.target", &mut autoscale.target)?;
            resolver.optional("autoscale.mailbox_length", &mut autoscale.mailbox_length)?;
            resolver.optional("autoscale.handler_time", &mut autoscale.handler_time)?;
            resolver.optional("autoscale.restarts", &mut autoscale.restarts)?;
            if let Some(actor) = &mut autoscale.actor {
                resolver.text("autoscale.actor", actor)?;
            }
        }

        let dependencies = &mut self.depends_on.0;
        for (_, service) in dependencies.iter_mut() {
            resolver.text("depends_on", service)?;
        }
        dependencies.retain(|(_, service)| !service.is_empty());
        for (alias, service) in dependencies {
            if !service.contains('.') {
                *service = format!("{stack}.{service}");
            }
            if alias.is_empty() {
                *alias = service.rsplit('.').next().unwrap_or_default().to_owned();
            }
        }
        Ok(())
    }
}
