//! How deployments begin and end. The outer `Result` of these methods ends the leadership; the inner one refuses the request.

use std::{collections::BTreeMap, fmt, sync::Arc};

use libprocess::{Context, Exit, collections::Collect, time::millis};
use mesos_driver::state::{self, StateError, Write};
use mesos_framework::table::batches;
use serde_json::json;

use super::{Registry, Snapshot, deployment_name};
use crate::{
    access::Rights,
    catalog::{Catalog, Edit, Edits, plan},
    deployment::{Plan, Progress, ROLLED_BACK, Record, State},
    error::{Error, Result},
    model::{Action, Definition, Time, app::DEPLOYMENT_TIMEOUT, uuid, validation},
    storage::{self, AppState},
};

/// The outcomes of at least this many deployments are kept.
const MAX_ENDED: usize = 256;

/// A member cannot start a deployment while its top-level group has this part of `--max_running_deployments`.
const GROUP_SHARE_DIVISOR: usize = 4;

type Editor = Box<dyn FnOnce(&Catalog, &Rights) -> Result<Edits> + Send>;
type Check = Box<dyn FnOnce(&Snapshot, &Catalog, &Plan) -> Result<()> + Send>;

/// A request to change definitions.
pub(crate) struct Change {
    /// Runs on the caller's view of the current catalog, so that concurrent changes cannot overwrite each other.
    pub(crate) edit: Editor,
    /// May refuse the change. It gets the caller's view of the state before it, and the catalog after it.
    pub(crate) check: Option<Check>,
    pub(crate) rights: Rights,
    /// Ends conflicting deployments.
    pub(crate) force: bool,
    pub(crate) dry_run: bool,
    /// Overrides the labels and the flag. 0 means no timeout.
    pub(crate) timeout_seconds: Option<u32>,
    /// Without a timeout, an update is rolled back after this many task failures, if that is safe.
    pub(crate) max_failures: Option<u32>,
}

/// Why a deployment is undone.
#[derive(Clone, Copy)]
pub(super) enum Revert {
    Requested,
    /// Marathon gives it up. The text says why.
    Failed(&'static str),
}

impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change").field("force", &self.force).finish_non_exhaustive()
    }
}

/// A valid change that is not committed yet.
struct Prepared {
    catalog: Catalog,
    plan: Arc<Plan>,
    conflicts: BTreeMap<Time, Record>,
}

impl Registry {
    pub(super) async fn change(&mut self, change: Change, ctx: &mut Context<Self>) -> Result<Result<Arc<Plan>>, Exit> {
        let Change { edit, check, rights, force, dry_run, timeout_seconds, max_failures } = change;
        let view = rights.view(&self.state.catalog);
        let prepared = edit(&view, &rights).and_then(|mut edits| {
            view.resolve_dependencies(&mut edits);
            for edit in edits.values_mut() {
                edit.author.clone_from(&rights.user);
            }
            let prepared = self.prepare(edits, &rights, force, timeout_seconds, max_failures)?;
            if let Some(check) = check {
                check(&self.state.clone().seen_by(&rights), &prepared.catalog, &prepared.plan)?;
            }
            Ok(prepared)
        });
        match prepared {
            Ok(prepared) if !dry_run => self.commit(prepared, &rights, "a forced change replaced it", ctx).await,
            other => Ok(other.map(|prepared| prepared.plan)),
        }
    }

    pub(super) async fn cancel(
        &mut self,
        version: Time,
        rights: &Rights,
        ctx: &mut Context<Self>,
    ) -> Result<Result<()>, Exit> {
        if let Err(refusal) = self.check_ends(version, rights) {
            return Ok(Err(refusal));
        }
        self.finish(version, Some("it was cancelled".into()), ctx).await.map(Ok)
    }

    fn check_ends(&self, version: Time, rights: &Rights) -> Result<()> {
        self.state.running.get(&version).map_or(Ok(()), |(plan, _)| rights.check_plan(plan))
    }

    pub(super) async fn revert(
        &mut self,
        version: Time,
        rights: &Rights,
        why: Revert,
        ctx: &mut Context<Self>,
    ) -> Result<Result<Arc<Plan>>, Exit> {
        let Some((plan, _)) = self.state.running.get(&version) else {
            return Ok(Err(Error::Status(404, "The deployment has already ended".into())));
        };
        if let Err(refusal) = rights.check_plan(plan) {
            return Ok(Err(refusal));
        }
        let catalog = &self.state.catalog;
        let earlier = |made: &Definition| match why {
            Revert::Requested => catalog.previous(&made.id),
            Revert::Failed(_) => catalog.fallback(made).or(catalog.previous(&made.id)),
        };
        let undo = |made: &Definition| match earlier(made) {
            Some(old) => Edit::revert(old),
            // Removing the app would destroy its volumes. After a restore, they may hold all the data written since.
            None if made.runs() && made.spec.as_app().is_resident() => Edit::put(made.spec.with_instances(0)),
            None => Edit::remove(),
        };
        let latest = plan.changed.iter().filter(|made| catalog.latest(&made.id) == Some(made));
        let mut edits = Edits::new();
        for made in latest {
            // The app would return on empty volumes, so it stays removed.
            if matches!(why, Revert::Failed(_)) && plan.destroys_volumes_first(made) {
                continue;
            }
            let mut edit = undo(made);
            // The apps that the deployment has added go first, because the earlier ones may need their resources.
            edit.is_watched = made.watch.is_some() && edit.spec.is_some();
            edits.insert(made.id.clone(), edit);
        }
        let reason = match why {
            Revert::Requested => "it was reverted".to_owned(),
            Revert::Failed(cause) => format!("{cause} and {ROLLED_BACK}"),
        };
        match self.prepare(edits, rights, true, Some(0), None) {
            Ok(prepared) => self.commit(prepared, rights, &reason, ctx).await,
            Err(error) => Ok(Err(error)),
        }
    }

    pub(super) async fn on_progress(
        &mut self,
        version: Time,
        progress: Progress,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        let Some((plan, current)) = self.state.running.get_mut(&version) else { return Ok(()) };
        let is_irreversible = plan.is_final_removal(*current);
        match progress {
            Progress::Step(step) => *current = step,
            Progress::Succeeded => self.finish(version, None, ctx).await?,
            Progress::TimedOut if is_irreversible => {
                let reason = "it timed out while it removed the omitted apps; their removal continues";
                self.finish(version, Some(reason.into()), ctx).await?;
            }
            Progress::TasksFailed if is_irreversible => {}
            Progress::TimedOut => self.give_up(version, "it timed out", ctx).await?,
            Progress::TasksFailed => self.give_up(version, "it has failing tasks", ctx).await?,
        }
        Ok(())
    }

    async fn give_up(&mut self, version: Time, cause: &'static str, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let rights = Rights::unrestricted(self.shared.config.clone());
        if let Err(error) = self.revert(version, &rights, Revert::Failed(cause), ctx).await? {
            self.finish(version, Some(format!("{cause} and cannot be rolled back: {error}")), ctx).await?;
        }
        Ok(())
    }

    fn prepare(
        &self,
        mut edits: Edits,
        rights: &Rights,
        force: bool,
        timeout_seconds: Option<u32>,
        max_failures: Option<u32>,
    ) -> Result<Prepared> {
        let (state, config, now) = (&self.state, &self.shared.config, self.shared.now());
        rights.check_edits(&state.catalog, &edits)?;
        for (id, edit) in &mut edits {
            let ended = state.catalog.get(id).and_then(|current| state.ended.get(&current.version));
            edit.follows_failure = ended.is_some_and(|record| record.state == State::Failed);
        }
        let (mut catalog, version) = (state.catalog.clone(), now.max(state.catalog.head.version + millis(1)));
        let changed = catalog.apply(edits, version, |id| force && state.lock(id).is_some(), |one| rights.sees(one))?;
        let steps = plan::steps(&catalog, &changed)?;
        self.check_kept_volumes(&changed)?;
        let locks = changed.iter().filter_map(|definition| state.lock(&definition.id));
        let conflicts = locks.map(|plan| (plan.record.version, plan.record.clone())).collect_map();
        if !force && !conflicts.is_empty() {
            return Err(Error::Locked(conflicts.into_values().map(|record| record.id).collect()));
        }
        let max = usize::from(config.max_running_deployments);
        if conflicts.is_empty() && !steps.is_empty() && state.running.len() >= max {
            let advice = "Wait for one to finish, or cancel one.";
            return Err(Error::Status(403, format!("Max number ({max}) of running deployments is achieved. {advice}")));
        }
        if conflicts.is_empty() && !steps.is_empty() && rights.is_confined() {
            self.check_group_share(&changed, max.div_ceil(GROUP_SHARE_DIVISOR))?;
        }
        if let Some(max) = config.max_apps.filter(|max| catalog.apps > state.catalog.apps.max(*max)) {
            return Err(Error::invalid(
                "/",
                format!("This Marathon runs at most {max} apps; remove one or raise --max_apps."),
            ));
        }
        if rights.is_confined() {
            for group in changed.iter().filter_map(|one| one.id.top_level_group()).collect_set() {
                catalog.check_share(&state.catalog, &group, config.max_apps, |one| rights.sees(one))?;
            }
        }
        // A deployment that only removes apps has no default timeout, because a rollback would start them again.
        let own_timeout =
            |one: &Arc<Definition>| one.spec.as_app().seconds(DEPLOYMENT_TIMEOUT).or(config.deployment_timeout);
        let timeout = timeout_seconds.or_else(|| changed.iter().filter(|one| one.runs()).filter_map(own_timeout).max());
        let deadline = timeout.filter(|seconds| *seconds > 0).map(|seconds| now.plus_seconds(seconds));
        let record = Record {
            id: uuid(&self.shared.node.random()),
            version,
            deadline,
            max_failures: if deadline.is_none() && can_fall_back(&catalog, &changed, &steps) { max_failures } else { None },
            state: State::Running,
            reason: None,
            successor: None,
        };
        Ok(Prepared { catalog, plan: Arc::new(Plan { record, changed, steps }), conflicts })
    }

    /// An app that is created while its removed namesake still has instances inherits them, so it needs the same volumes.
    fn check_kept_volumes(&self, changed: &[Arc<Definition>]) -> Result<()> {
        for new in changed.iter().filter(|new| self.state.apps.contains_key(&new.id)) {
            let late_removals = self.state.lock(&new.id).map(|plan| plan.late_removals()).unwrap_or_default();
            let awaits_removal = late_removals.iter().any(|late| late.id == new.id);
            let tombstone = self.state.catalog.latest(&new.id).filter(|latest| latest.keeps_volumes || awaits_removal);
            if tombstone.is_some_and(|old| validation::update(&old.spec.as_app(), &new.spec.as_app()).is_err()) {
                let advice = "Wait until they have ended, or deploy it with the volumes and resources that it had.";
                return Err(Error::Status(409, format!("The removed app {} still has tasks. {advice}", new.id)));
            }
        }
        Ok(())
    }

    /// Keeps one role's stuck deployments from blocking those of all others.
    fn check_group_share(&self, changed: &[Arc<Definition>], share: usize) -> Result<()> {
        for group in changed.iter().filter_map(|one| one.id.top_level_group()).collect_set() {
            let members = group.descendants();
            let running =
                self.state.running.values().filter(|(plan, _)| plan.affected().any(|one| members.contains(&one.id)));
            if running.count() >= share {
                let advice = "Wait for one to finish, or cancel one.";
                return Err(Error::Status(403, format!("{group} already has {share} running deployments. {advice}")));
            }
        }
        Ok(())
    }

    async fn commit(
        &mut self,
        prepared: Prepared,
        rights: &Rights,
        reason: &str,
        ctx: &mut Context<Self>,
    ) -> Result<Result<Arc<Plan>>, Exit> {
        let Prepared { mut catalog, plan, mut conflicts } = prepared;
        for version in conflicts.keys() {
            if let Err(refusal) = self.check_ends(*version, rights) {
                return Ok(Err(refusal));
            }
        }
        let Snapshot { running, apps, .. } = &self.state;
        let in_use =
            |one: &Definition| running.contains_key(&one.version) || (one.is_removed() && apps.contains_key(&one.id));
        let pruned = catalog.prune(&plan.changed, self.shared.config.zk_max_versions, in_use);
        for record in conflicts.values_mut() {
            record.state = State::Failed;
            record.reason = Some(reason.into());
            record.successor = Some(plan.record.id.clone());
        }
        let mut writes: Vec<Write> =
            plan.changed.iter().map(|one| batches::put(storage::definition_key(one), one)).collect();
        writes.extend(
            conflicts.values().chain([&plan.record]).map(|record| batches::put(storage::deployment_key(record), record)),
        );
        writes.push(batches::put(storage::HEAD, &catalog.head));
        match batches::commit(&self.shared.store, writes).await {
            Err(state::Error::Rejected(StateError::Invalid(cause))) => {
                self.delete(&plan.changed).await?;
                return Ok(Err(Error::Status(507, format!("The change cannot be stored: {cause}"))));
            }
            result => result?,
        }
        self.delete(&pruned).await?;
        self.state.catalog = catalog;
        self.share_catalog();
        for definition in &plan.changed {
            if definition.runs() && !self.state.apps.contains_key(&definition.id) {
                self.start_app(definition.id.clone(), AppState::default()).await?;
            }
        }
        self.announce_apps().await?;
        self.start_deployment(plan.clone(), ctx).await?;
        for record in conflicts.into_values() {
            self.on_ended(record, ctx).await?;
        }
        tracing::info!(deployment = %plan.record.id, definitions = plan.changed.len(), "deployment started");
        self.shared.publish("group_change_success", json!({ "groupId": "/", "version": plan.record.version }));
        Ok(Ok(plan))
    }

    async fn delete(&mut self, definitions: &[Arc<Definition>]) -> Result<(), Exit> {
        let writes = definitions.iter().map(|definition| Write::delete(storage::definition_key(definition))).collect();
        Ok(batches::commit(&self.shared.store, writes).await?)
    }

    /// Ends a deployment. With a reason, it has failed.
    pub(super) async fn finish(
        &mut self,
        version: Time,
        reason: Option<String>,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        let Some((plan, _)) = self.state.running.get(&version) else { return Ok(()) };
        let state = if reason.is_some() { State::Failed } else { State::Succeeded };
        let record = Record { state, reason, ..plan.record.clone() };
        batches::commit(&self.shared.store, vec![batches::put(storage::deployment_key(&record), &record)]).await?;
        self.on_ended(record, ctx).await
    }

    async fn on_ended(&mut self, record: Record, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Some((plan, step)) = self.state.running.remove(&record.version) else { return Ok(()) };
        self.deployments.stop_child(deployment_name(&record)).await?;
        for definition in plan.affected() {
            self.release(&definition.id, ctx);
        }
        tracing::info!(deployment = %record.id, state = ?record.state, reason = record.reason.as_deref(), "deployment ended");
        if let Some(reason) = &record.reason {
            self.shared.publish("deployment_step_failure", plan.step_event(step));
            self.shared.publish("deployment_failed", json!({ "id": record.id, "plan": plan.in_event(), "reason": reason }));
        } else {
            self.shared.publish("deployment_success", json!({ "id": record.id, "plan": plan.in_event() }));
        }
        let mut forgotten = Vec::new();
        if self.state.ended.len() >= 2 * MAX_ENDED {
            for old in self.state.ended.clone().values().take(MAX_ENDED) {
                self.state.ended.remove(&old.version);
                forgotten.push(Write::delete(storage::deployment_key(old)));
            }
        }
        self.state.ended.insert(record.version, record);
        Ok(batches::commit(&self.shared.store, forgotten).await?)
    }
}

/// Whether a deployment replaces apps that run, and can safely return to them.
fn can_fall_back(catalog: &Catalog, changed: &[Arc<Definition>], steps: &[plan::Step]) -> bool {
    // The earlier program may be unable to read what the new one has written.
    let can_read_data = |old: &Definition, new: &Definition| {
        !new.spec.as_app().has_exclusive_volumes() || old.spec.has_same_program(&new.spec)
    };
    let updates = Vec::from_iter(changed.iter().filter(|one| one.runs() && one.action == Action::Restart));
    if !plan::late_removals(steps).is_empty() {
        // The omitted apps are worth returning to, even if no updated app has worked before.
        return updates.into_iter().all(|new| {
            let earlier = catalog.fallback(new).or(catalog.previous(&new.id));
            earlier.is_some_and(|old| can_read_data(old, new))
        });
    }
    let is_safe = |new: &Definition| {
        let Some(old) = catalog.fallback(new) else { return false };
        old.generation != new.generation && old.spec.instances() > 0 && can_read_data(old, new)
    };
    !updates.is_empty() && updates.into_iter().all(|new| is_safe(new))
}
