//! The operator API: dispatch, and the calls that read the agent's state.

use std::{collections::BTreeMap, sync::Arc};

use libprocess::{
    collections::Collect,
    http::{Request, Response},
};
use mesos_http::{
    acl::Action,
    daemon,
    model::{self, Detail},
};
use mesos_protocol::{
    container::ContainerStatus, ids::ContainerId, messages::operations::Record, prelude::AgentId, task::Task,
};
use mesos_v1::{
    self as v1, Enumeration,
    agent::{self, Call, call, call::Type, response},
};

use super::{Api, Served, attach, container_access::root_of, frameworks::is_framework};
use crate::snapshot::{ExecutorView, FrameworkView, Snapshot};

impl Api {
    pub(super) async fn operator(self: &Arc<Self>, mut request: Request) -> Result<Served, Response> {
        if attach::is_streamed(&request) {
            self.confine_framework(&request, Type::AttachContainerInput)?;
            return self.attach_input(request).await.map(Served::from);
        }
        let call: Call = mesos_http::decode(&request)?;
        request.body = Vec::new();
        let kind = call.r#type.unwrap_or_default();
        self.confine_token(&request, kind)?;
        self.confine_framework(&request, kind)?;
        let response = match kind {
            Type::LaunchNestedContainerSession => return self.launch_session(call, request).await,
            Type::AttachContainerOutput => return self.attach_output(call, &request).await,
            Type::WaitContainer | Type::WaitNestedContainer => return self.wait(call, &request).await,
            Type::LaunchContainer | Type::LaunchNestedContainer => self.launch(call, request).await?,
            Type::KillContainer | Type::KillNestedContainer => self.kill(call, request).await?,
            Type::RemoveContainer | Type::RemoveNestedContainer => self.remove(call, request).await?,
            Type::PruneImages => self.prune_images(call, request).await?,
            Type::SetLoggingLevel => {
                let call::SetLoggingLevel { level, duration } = call.set_logging_level.unwrap_or_default();
                daemon::set_logging_level(&self.node, request, level, duration).await?
            }
            Type::AttachContainerInput => {
                Response::error(415, "Expecting 'Content-Type' of application/recordio for ATTACH_CONTAINER_INPUT")
            }
            Type::AddResourceProviderConfig
            | Type::UpdateResourceProviderConfig
            | Type::RemoveResourceProviderConfig
            | Type::MarkResourceProviderGone => Response::error(501, "resource providers are not supported"),
            _ => mesos_http::reply(mesos_http::accepted(&request)?, &self.get(kind, call, &request).await?),
        };
        Ok(response.into())
    }

    async fn get(&self, kind: Type, call: Call, request: &Request) -> Result<agent::Response, Response> {
        let mut out = agent::Response { r#type: response::Type::from_name(kind.name()), ..Default::default() };
        let (detail, snapshot) = (Detail::of(request), self.visible_state(request));
        match kind {
            Type::GetHealth => out.get_health = Some(response::GetHealth { healthy: Some(true) }),
            Type::GetFlags => out.get_flags = Some(response::GetFlags { flags: daemon::flags(&self.node, request)? }),
            Type::GetVersion => {
                out.get_version = Some(response::GetVersion { version_info: Some(daemon::version().into()) })
            }
            Type::GetMetrics => {
                daemon::authorize_metrics(&self.node, request)?;
                let metrics = daemon::metrics(&self.node, call.get_metrics.unwrap_or_default().timeout).await;
                out.get_metrics = Some(response::GetMetrics { metrics });
            }
            Type::GetLoggingLevel => {
                out.get_logging_level = Some(response::GetLoggingLevel { level: Some(daemon::logging_level()) });
            }
            Type::ListFiles => {
                let file_infos = self.list_files(call.list_files.unwrap_or_default().path.as_ref(), request).await?;
                out.list_files = Some(response::ListFiles { file_infos });
            }
            Type::ReadFile => out.read_file = Some(self.read_file(call.read_file.unwrap_or_default(), request).await?),
            Type::GetContainers => {
                out.get_containers = Some(self.containers(call.get_containers.unwrap_or_default(), request).await?)
            }
            Type::GetFrameworks => out.get_frameworks = Some(frameworks(&snapshot.await?)),
            Type::GetExecutors => out.get_executors = Some(executors(&snapshot.await?, detail)),
            Type::GetTasks => out.get_tasks = Some(tasks(&snapshot.await?, detail)),
            Type::GetState => {
                let snapshot = snapshot.await?;
                out.get_state = Some(Box::new(response::GetState {
                    get_tasks: Some(tasks(&snapshot, detail)),
                    get_executors: Some(executors(&snapshot, detail)),
                    get_frameworks: Some(frameworks(&snapshot)),
                }));
            }
            Type::GetOperations => {
                let Snapshot { info, operations, .. } = snapshot.await?;
                let operations = operations.iter().map(|record| operation(record, info.id.as_ref())).collect();
                out.get_operations = Some(response::GetOperations { operations });
            }
            Type::GetAgent => {
                let agent_info = Some(Box::new(model::agent_info(&snapshot.await?.info)));
                out.get_agent = Some(response::GetAgent { agent_info, ..Default::default() });
            }
            Type::GetResourceProviders => out.get_resource_providers = Some(Default::default()),
            _ => return Err(Response::error(501, "unknown call type")),
        }
        Ok(out)
    }

    async fn containers(&self, wanted: call::GetContainers, request: &Request) -> Result<response::GetContainers, Response> {
        let executors = self.own_containers(request).await?;
        let sees_standalone = !is_framework(request) && self.approver(request).allows_all(Action::ViewStandaloneContainers);
        let running = self.host.containers.running();
        let of_executors = running
            .iter()
            .filter(|one| !one.standalone && one.id.parent().is_none())
            .map(|one| one.id.clone())
            .collect_set();
        let executors = executors.iter().map(|executor| (&executor.id, executor)).collect_map();
        let mut statuses: BTreeMap<ContainerId, _> =
            executors.values().map(|executor| (executor.id.clone(), executor.status.clone())).collect_map();
        for container in running {
            let executor = executors.get(&root_of(&container.id));
            let listed = container.standalone || container.id.parent().is_some() && wanted.show_nested == Some(true);
            let is_standalone = !of_executors.contains(&root_of(&container.id));
            if listed && (executor.is_some() || is_standalone && sees_standalone && wanted.show_standalone == Some(true)) {
                let status = ContainerStatus {
                    container_id: Some(container.id.clone()),
                    executor_pid: container.pid.map(i32::cast_unsigned),
                    ..executor.map(|executor| executor.status.clone()).unwrap_or_default()
                };
                statuses.insert(container.id, status);
            }
        }
        let usage = self.sampler.measure(statuses.keys().cloned().collect()).await;
        let containers = statuses.iter().map(|(id, status)| {
            let executor = executors.get(&root_of(id));
            let statistics = usage.get(id).and_then(|usage| v1::json::decode(&serde_json::to_vec(usage).ok()?).ok());
            response::get_containers::Container {
                framework_id: executor.map(|executor| (&executor.framework_id).into()),
                executor_id: executor.map(|executor| (&executor.executor_id).into()),
                executor_name: executor.map(|executor| executor.name.clone()),
                container_id: Some(id.into()),
                container_status: Some(Box::new(status.into())),
                resource_statistics: statistics.map(Box::new),
            }
        });
        Ok(response::GetContainers { containers: containers.collect() })
    }
}

fn frameworks(snapshot: &Snapshot) -> response::GetFrameworks {
    let framework =
        |view: &FrameworkView| response::get_frameworks::Framework { framework_info: Some(Box::new((&view.info).into())) };
    response::GetFrameworks {
        frameworks: snapshot.frameworks.iter().map(framework).collect(),
        completed_frameworks: snapshot.completed_frameworks.iter().map(framework).collect(),
    }
}

fn executors(snapshot: &Snapshot, detail: Detail) -> response::GetExecutors {
    let executor = |view: &ExecutorView| response::get_executors::Executor {
        executor_info: Some(Box::new(model::executor(&view.info, detail))),
    };
    response::GetExecutors {
        executors: snapshot.executors().map(executor).collect(),
        completed_executors: snapshot.completed_executors().map(executor).collect(),
    }
}

/// `pending_tasks` stays empty: a task is listed once it is queued at an executor.
fn tasks(snapshot: &Snapshot, detail: Detail) -> Box<response::GetTasks> {
    let mut tasks = Box::<response::GetTasks>::default();
    let task = |task: &Task| model::task(task, detail);
    for executor in snapshot.completed_executors().chain(snapshot.executors()) {
        tasks.queued_tasks.extend(executor.queued.iter().map(task));
        tasks.launched_tasks.extend(executor.launched.iter().map(task));
        tasks.terminated_tasks.extend(executor.terminated.iter().map(task));
        tasks.completed_tasks.extend(executor.completed.iter().map(task));
    }
    tasks
}

fn operation(record: &Record, agent_id: Option<&AgentId>) -> v1::Operation {
    let uuid = Some(v1::Uuid { value: Some(record.uuid.as_bytes().to_vec()) });
    let status = v1::OperationStatus {
        operation_id: record.id.as_ref().map(Into::into),
        state: Some(if record.error.is_some() { v1::OperationState::Failed } else { v1::OperationState::Finished }),
        message: record.error.clone(),
        uuid: uuid.clone(),
        agent_id: agent_id.map(Into::into),
        ..Default::default()
    };
    v1::Operation {
        framework_id: record.framework_id.as_ref().map(Into::into),
        agent_id: status.agent_id.clone(),
        info: Some(Box::new(v1::offer::Operation { id: status.operation_id.clone(), ..(&record.operation).into() })),
        latest_status: Some(Box::new(status.clone())),
        statuses: vec![status],
        uuid,
    }
}
