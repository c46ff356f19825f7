//! Finds the workload, instance or task that a name stands for.

use mesos_driver::json::nearest;

use super::{MAX_LISTED, Workload, Workloads, tasks};
use crate::{
    failure::Failure,
    logs,
    remote::{Remote, escaped, replies::Task},
    table::printable,
};

/// The choices that an error lists, for each framework.
const MAX_CHOICES: usize = 10;

/// What a name means to `mesos logs` and `mesos exec`. Both may be set.
pub struct Target {
    /// The master's record of the one task that has this id, this name or this start of an id.
    pub task: Option<Task>,
    pub workload: Option<Workload>,
    /// The search for a workload has failed, for example because several have the name.
    is_uncertain: bool,
}

impl Target {
    pub async fn find(cluster: &Remote, name: &str, framework: Option<&str>) -> Result<Target, Failure> {
        let find_workload = async || Workloads::open(cluster, framework).await?.find(name).await;
        let (task, workload) = match logs::known(cluster, name, framework).await {
            // An id needs no framework to answer.
            Ok(Some(task)) if task.id == name => (Some(task), Ok(None)),
            Ok(Some(task)) if task.name == name => (Some(task), find_workload().await),
            // The name is only the start of the task's id, so a workload that has exactly this name counts first.
            Ok(Some(task)) => {
                let workload = match Workloads::open(cluster, framework).await {
                    Ok(workloads) => workloads.find(name).await?,
                    // ACLs may hide the frameworks.
                    Err(_) => None,
                };
                let is_meant = workload.as_ref().is_none_or(|workload| workload.tasks().any(|own| own == task.id));
                (is_meant.then_some(task), Ok(workload))
            }
            Ok(None) => (None, Ok(find_workload().await?)),
            Err(failure) => (None, Ok(Some(find_workload().await?.ok_or(failure)?))),
        };
        Ok(Target { task, is_uncertain: workload.is_err(), workload: workload.unwrap_or_default() })
    }

    /// A task counts before a workload, so this tells how to select a workload that the task is no part of.
    pub fn note_hidden_workload(&self, name: &str) {
        let Some(task) = &self.task else { return };
        let id = task.id.as_str();
        let Some(workload @ Workload { framework, view, .. }) = &self.workload else {
            if self.is_uncertain {
                eprintln!("{}", printable(&format!("mesos: {name} selects the task {id}; see `mesos status {name}`")));
            }
            return;
        };
        if !workload.tasks().any(|task| task == id) {
            let note = format!("mesos: {name} selects the task {id}; for the {}, write {framework}:{}", view.kind, view.id);
            eprintln!("{}", printable(&note));
        }
    }
}

impl Workloads<'_> {
    /// The workload that has this name, or has an instance with it. `FRAMEWORK:NAME` asks only one framework.
    pub async fn find(&self, word: &str) -> Result<Option<Workload>, Failure> {
        let mut frameworks = self.trusted.frameworks.clone();
        let mut name = word;
        if let Some((prefix, rest)) = word.split_once(':')
            && frameworks.iter().any(|one| one.is_called(prefix))
        {
            let is_name = frameworks.iter().any(|one| one.name == prefix);
            frameworks.retain(|one| if is_name { one.name == prefix } else { one.is_called(prefix) });
            name = rest;
        }
        // An unset variable in a script must not select anything.
        if name.is_empty() {
            return Ok(None);
        }
        let mut listed = self.list_in(&frameworks, &format!("name={}", escaped(name)), MAX_CHOICES).await;
        listed.warn_of_failures();
        let silent = listed.failures.iter().map(|(framework, _)| framework).chain(&self.trusted.disconnected).next();
        if self.needs_all_replies
            && name == word
            && let (Some(silent), [found]) = (silent, &listed.workloads[..])
        {
            let Workload { framework, view, .. } = found;
            let why = format!(
                "{silent} does not answer, and may also have a {name}; for the {}, write {framework}:{name}",
                view.kind
            );
            return Err(Failure::new(printable(&why)));
        }
        match listed.workloads.len() {
            0 => {
                for framework in &self.trusted.disconnected {
                    eprintln!(
                        "{}",
                        printable(&format!("warning: {framework} does not answer, so its workloads are left out"))
                    );
                }
                tasks::with_name(self.cluster, word, self.only.as_deref()).await
            }
            1 => Ok(listed.workloads.pop()),
            _ => Err(self.ambiguous(word, &listed.workloads, listed.omitted)),
        }
    }

    /// Like [`find`](Self::find), but any task that the master knows counts too.
    pub async fn find_any(&self, name: &str) -> Result<Option<Workload>, Failure> {
        if let Some(workload) = self.find(name).await? {
            return Ok(Some(workload));
        }
        match logs::known(self.cluster, name, self.only.as_deref()).await? {
            Some(task) => Ok(Some(tasks::describe(self.cluster, &task.id, std::slice::from_ref(&task)).await)),
            None => Ok(None),
        }
    }

    fn ambiguous(&self, name: &str, choices: &[Workload], omitted: usize) -> Failure {
        let mut lines = vec![format!("several workloads match {name}; use one of these names:")];
        for Workload { framework, framework_id, view, .. } in choices {
            let is_shared = self.trusted.frameworks.iter().filter(|one| one.name == *framework).count() > 1;
            let prefix = if is_shared || framework.contains(':') { framework_id } else { framework };
            lines.push(format!("  {prefix}:{}  ({}, {})", view.id, view.kind, view.state));
        }
        if omitted > 0 {
            lines.push(format!("  and {omitted} more"));
        }
        Failure::new(Vec::from_iter(lines.iter().map(|line| printable(line))).join("\n"))
    }

    /// The error for a name that stands for nothing. `mesos COMMAND` also takes the words in `others`.
    pub async fn unknown(&self, command: &str, name: &str, others: &[&str]) -> Failure {
        let listed = self.list("", MAX_LISTED).await;
        let known = listed.workloads.iter().map(|one| one.view.name.as_str());
        let advice = suggest(command, name, known.chain(others.iter().copied()));
        let silent = self.trusted.disconnected.iter().chain(listed.failures.iter().map(|(framework, _)| framework));
        let silent = Vec::from_iter(silent.map(|framework| format!("{framework} does not answer")));
        Failure::new(printable(&if silent.is_empty() {
            format!("there is no task {name}, and no workload of that name; {advice}")
        } else {
            format!(
                "{}, and elsewhere there is no task {name} or workload of that name; see `mesos frameworks`",
                silent.join(", ")
            )
        }))
    }
}

/// Advice for a name that `mesos COMMAND` does not know.
pub fn suggest<'a>(command: &str, name: &str, known: impl Iterator<Item = &'a str>) -> String {
    let mut known = Vec::from_iter(known.map(|name| name.trim_start_matches('/')));
    // The advice has to work in a shell, and other users choose the names.
    known.retain(|name| name.chars().all(|c| c.is_alphanumeric() || "-_./".contains(c)));
    let typed = name.rsplit(':').next().unwrap_or(name).trim_start_matches('/');
    let in_group = known.iter().copied().find(|path| path.rsplit('/').next() == Some(typed));
    match in_group.or_else(|| nearest(typed, &known)) {
        Some(nearest) => format!("did you mean `mesos {command} {nearest}`?"),
        None => "`mesos list` and `mesos tasks --all` show what there is".to_owned(),
    }
}
