//! Creates a stack or changes its revision, and says what that changes.

use std::sync::Arc;

use libprocess::collections::Collect;
use mesos_driver::{
    access::{Caller, Workload},
    json,
};
use mesos_framework::{
    plan::{self, Action, Effect},
    prelude::*,
    table,
};
use sha2::{Digest, Sha256};

use super::{changes, checks, conflict, deployers, effects, find, preview, shares};
use crate::{
    Services,
    deployment::{Deployment, Phase},
    images,
    model::{Plan, RollbackRequest, UpRequest},
    recovery,
    revision::{Identity, Record, Revision, Spec},
    scheduler::default_role,
    stack::{Options, StackFile, check_name},
    storage, uploads,
};

/// The lenient reader drops nulls, which here restore the defaults of options.
pub(crate) fn read_request(call: &Call<'_>) -> Result<UpRequest, ApiError> {
    let body = json::parse(&call.request.body)?;
    let options = body["options"].as_object().cloned().unwrap_or_default();
    Ok(UpRequest { options: options.into_iter().collect_map(), ..json::from_value(&body)? })
}

pub(crate) fn up(services: &mut Services, call: &Call<'_>, request: UpRequest, step: &mut Step) -> Result<Plan, ApiError> {
    up_observed(services, call, request, step, |_, _| {})
}

/// Like [`up`], and shows the valid revision to `observe` before it applies.
pub(crate) fn up_observed(
    services: &mut Services,
    call: &Call<'_>,
    request: UpRequest,
    step: &mut Step,
    observe: impl FnOnce(&Deployment, &Revision),
) -> Result<Plan, ApiError> {
    let (source, package) = choose_source(services, call, &request)?;
    let file = StackFile::parse(&source).map_err(ApiError::bad_request)?;
    let name = request.name.as_ref().or(file.name.as_ref());
    let name =
        name.ok_or_else(|| ApiError::bad_request("the stack has no name; add the member name, or use --name"))?.clone();
    check_name("stack", &name).map_err(ApiError::bad_request)?;
    let identity = identity(services, call, &name, &request, &file, step)?;
    let new = Deployment::new(identity.clone());
    let stack = services.stacks.get(&name).unwrap_or(&new);
    if stack.state.phase == Phase::Destroying {
        return Err(conflict(format!("the stack {name} is being destroyed; wait until it is gone")));
    }
    let is_retry = request.only_new && has_failed_to_install(stack, package.as_ref(), step);
    if request.only_new && !stack.is_down() && !is_retry {
        return Err(conflict(format!("the stack {name} exists; upgrade it, or choose another name")));
    }
    if request.if_revision.is_some_and(|expected| expected != stack.state.revision) {
        return Err(conflict(format!("the stack {name} was changed meanwhile; review it, and save again")));
    }

    let current = stack.revisions.get(&stack.state.revision);
    let before = match current {
        None => Options::new(),
        Some(_) if is_retry => Options::new(),
        Some(current) if request.package.is_some() => changes::options_for_upgrade(current, &file),
        Some(current) => current.record.options.clone(),
    };
    let mut record = Record {
        options: file.set_options(&before, &request.options).map_err(ApiError::bad_request)?,
        source,
        package,
        versions: Default::default(),
        created: step.now().as_secs(),
        author: Caller::of(call.request).name().map(str::to_owned),
        has_succeeded: false,
        is_rejected: false,
        released: Default::default(),
        images: Default::default(),
        uploads: uploads::choose(&file, &request.uploads, current).map_err(ApiError::bad_request)?,
    };
    let last = stack.revisions.keys().last().copied().unwrap_or(0);
    let draft = Revision::new(&identity, last + 1, record.clone()).map_err(ApiError::bad_request)?;
    record.images = images::choose(stack, &draft, last + 1, &request);
    let is_same = current.is_some_and(|Revision { record: old, .. }| {
        (&old.source, &old.options, &old.package) == (&record.source, &record.options, &record.package)
            && (&old.uploads, &old.images) == (&record.uploads, &record.images)
    });
    let number = if is_same { stack.state.revision } else { last + 1 };
    let mut next = Revision::new(&identity, number, record).map_err(ApiError::bad_request)?;
    assign_versions(stack, &mut next, number);
    checks::check(services, call, stack, &next)?;
    if request.source.is_some() || request.package.is_some() {
        changes::check_variables(&next)?;
    }
    changes::check_versions(stack, &next)?;
    changes::check_volumes(stack, &next, call)?;
    deployers::check(call, stack, &next, &request.options)?;
    observe(stack, &next);
    let revision_bytes = if is_same { 0 } else { table::size(&next.record) };
    let instance_bytes = added_instances(stack, &next, &request.options) * shares::INSTANCE_BYTES;
    shares::check_bytes(services, call, &identity.role, revision_bytes + instance_bytes, step)?;
    let unreleased = stack.revisions.get(&number).unwrap_or(&next).unreleased();
    let hooks =
        unreleased.map(|spec| Effect::named(Action::Start, spec.group(), format!("run the hook release of {}", spec.name)));
    let mut effects = plan::Plan::from_iter(hooks);
    effects.extend(effects::of_revision(services, call, stack, &next, number, &request.options, step));
    effects.check(call.request)?;
    let warnings = changes::warnings(stack, &next, &request.options);
    let plan = Plan { warnings, ..describe(stack, &next, number, effects) };
    if request.dry_run {
        let preview = preview::of(stack, &next, &request.options, plan.effects.clone());
        let upload_role = if next.record.uploads.is_empty() { None } else { Some(identity.role.clone()) };
        return Ok(Plan { preview: Some(preview), upload_role, ..plan });
    }

    if !is_same {
        step.put(storage::revision(&name, number), &next.record, table::Budget::NewWork)?;
        if !next.record.uploads.is_empty() {
            storage::put(
                step,
                storage::upload_references(&name, number),
                &uploads::references(&identity.role, &next.record.uploads),
            );
        }
    }
    let stack = services.stacks.entry(name.clone()).or_insert(new);
    let was_down = stack.is_down();
    stack.reject_later_revisions(step);
    stack.revisions.entry(number).or_insert(next);
    stack.state.failure = None;
    stack.switch_to(number, Phase::RollingOut, &request.options, step);
    if is_retry || was_down {
        // The cause may have been outside the stack, so its instances do not wait for their back-off.
        for service in stack.services.values_mut() {
            let waiting = service
                .replicas
                .all()
                .iter()
                .filter(|(_, replica)| replica.run.is_none() && (is_retry || replica.failures > 0));
            for index in Vec::from_iter(waiting.map(|(index, _)| *index)) {
                service.replicas.restart(index, step);
            }
        }
    }
    stack.prune(step);
    services.on_stack_changed(&name);
    services.outdate_unknown_revisions(&name, step);
    Ok(plan)
}

/// Whether the stack is from this package, has never been ready, and has had a task fail.
fn has_failed_to_install(stack: &Deployment, package: Option<&String>, step: &Step) -> bool {
    let mut records = stack.revisions.values().map(|revision| &revision.record);
    package.is_some()
        && records.all(|record| !record.has_succeeded && record.package.as_ref() == package)
        && stack.services.values().any(|service| service.last_failure.is_some() || service.is_failing(step))
}

pub(super) fn roll_back(services: &mut Services, call: &Call<'_>, name: &str, step: &mut Step) -> Result<Plan, ApiError> {
    let request: RollbackRequest = if call.request.body.is_empty() { RollbackRequest::default() } else { call.json()? };
    let stack = find(services, call, name)?;
    deployers::rights(call).check_workload(&stack.workload())?;
    if stack.is_down() {
        return Err(conflict(format!("the stack {name} is down; start it with `mesos service up`")));
    }
    let number = request.revision.or(stack.rollback_target()).ok_or_else(|| {
        conflict("no earlier revision was rolled out completely and has not been rolled back; name one with --to")
    })?;
    let next = stack.revisions.get(&number).ok_or_else(|| {
        ApiError::not_found(format!("the stack has only the revisions {:?}", Vec::from_iter(stack.revisions.keys())))
    })?;
    checks::check(services, call, stack, next)?;
    changes::check_keyed_data(stack, next)?;
    deployers::check(call, stack, next, &Options::new())?;
    if request.revision.is_none() && changes::check_versions(stack, next).is_err() {
        return Err(conflict(format!(
            "revision {number} has an older version of the program, which may not read the data; restore a backup into a new \
             stack, or add --to {number} if the program's guide allows that downgrade"
        )));
    }
    let mut effects = plan::Plan::default();
    if number != stack.state.revision {
        effects.push(Effect::named(Action::Update, format!("{name}, revision {number}"), describe_rollback(stack, number)));
    }
    effects.extend(effects::of_revision(services, call, stack, next, number, &Options::new(), step));
    effects.check(call.request)?;
    let plan = describe(stack, next, number, effects);
    if request.dry_run {
        return Ok(plan);
    }

    let stack = services.stacks.get_mut(name).expect("it was just found");
    stack.state.failure = None;
    stack.roll_back_to(number, step);
    services.on_stack_changed(name);
    services.outdate_unknown_revisions(name, step);
    Ok(plan)
}

fn describe_rollback(stack: &Deployment, number: u64) -> String {
    let current = stack.state.revision;
    let between = stack.revisions.iter().filter(|(other, _)| (number + 1..current).contains(other));
    let rejected = between.filter(|(_, revision)| revision.record.is_rejected).map(|(other, _)| other.to_string());
    match Vec::from_iter(rejected).join(", ") {
        skipped if skipped.is_empty() => format!("go from revision {current} to revision {number}"),
        skipped => {
            format!("go from revision {current} to revision {number}, past {skipped}, which a rollback has left before")
        }
    }
}

/// The text of the stack file, and the package that it is from.
fn choose_source(services: &Services, call: &Call<'_>, request: &UpRequest) -> Result<(String, Option<String>), ApiError> {
    match (&request.source, &request.package, &request.name) {
        (None, Some(package), _) => {
            let found = services.catalogue.find(package, request.version.as_deref())?;
            if found.is_universe {
                return Err(conflict(format!("{package} runs as a Marathon app; use `mesos package install {package}`")));
            }
            Ok((found.source.unwrap_or_default(), Some(found.name)))
        }
        _ if request.version.is_some() => Err(ApiError::bad_request("version goes only with package")),
        (Some(source), None, _) => Ok((source.clone(), None)),
        (None, None, Some(name)) => {
            let record = &find(services, call, name)?.current().record;
            Ok((record.source.clone(), record.package.clone()))
        }
        _ => Err(ApiError::bad_request("expected either source or package, or the name of a stack")),
    }
}

/// That of the existing stack, or a new one. The caller may run it.
fn identity(
    services: &Services,
    call: &Call<'_>,
    name: &str,
    request: &UpRequest,
    file: &StackFile,
    step: &mut Step,
) -> Result<Arc<Identity>, ApiError> {
    let approver = deployers::rights(call);
    let user = request.user.clone().or(file.user.clone());
    let role = request.role.as_ref().or(file.role.as_ref()).map(Role::new).transpose();
    let role = role.map_err(|error| ApiError::bad_request(format!("role: {error}")))?;
    let taken = || conflict(format!("the name {name} is taken; choose another with --name"));
    if let Some(stack) = services.stacks.get(name) {
        if !approver.sees_workload(&stack.workload()) {
            return Err(taken());
        }
        approver.check_workload(&stack.workload())?;
        let own = &stack.state.identity;
        if role.is_some_and(|role| role != own.role) || user.is_some_and(|user| user != own.user) {
            return Err(conflict(format!(
                "the stack's role {} and user {} cannot change; use another name",
                own.role, own.user
            )));
        }
        return Ok(own.clone());
    }
    let configured = default_role(step);
    let role = role.or_else(|| approver.default_role(&configured)).unwrap_or(configured);
    if role.is_any() {
        return Err(ApiError::bad_request("role: resources cannot be reserved for *; name another role"));
    }
    let own_user = step.settings().user.clone().unwrap_or_default();
    // The image could name any user.
    let may_use_any = approver.check_workload(&Workload::new(&role, "")).is_ok();
    let leaves_user_to_image = user.is_none() && own_user == "root" && may_use_any && file.has_image(&request.options);
    let user = user.or_else(|| approver.default_user(&role, &own_user)).unwrap_or(own_user);
    approver.check_workload(&Workload::new(&role, &user))?;
    shares::check_new_stack(services, call, &role)?;
    // A stack that a restore has lost keeps its name, which it needs to find its volumes.
    let lost = recovery::lost_volumes(name, step);
    if lost.iter().all(|volume| volume.offer.role != role)
        && let Some(other) = lost.first().map(|volume| &volume.offer.role)
    {
        if !approver.sees_role(other) {
            return Err(taken());
        }
        return Err(conflict(format!(
            "a stack {name} has left volumes in the role {other}; add --role {other} to use them, or choose another name"
        )));
    }
    let id = format!("{:.32}", hex::encode(Sha256::digest(step.new_id())));
    let uses_image_user = leaves_user_to_image && user == "root";
    Ok(Arc::new(Identity {
        name: name.to_owned(),
        id,
        role,
        user,
        has_only_labelled_volumes: true,
        uses_image_user,
        stops_main_first: true,
    }))
}

/// A service keeps the version of a revision that describes the same tasks, so that those keep running.
fn assign_versions(stack: &Deployment, next: &mut Revision, number: u64) {
    for (name, spec) in &next.services {
        let members = spec.task_members();
        let mut known = stack.revisions.get(&stack.state.revision).into_iter().chain(stack.revisions.values());
        let is_same = |other: &Arc<Spec>| other.pin == spec.pin && other.task_members() == members;
        let same = known.find(|revision| revision.services.get(name).is_some_and(is_same));
        next.record.versions.insert(name.clone(), same.and_then(|revision| revision.version_of(name)).unwrap_or(number));
    }
}

fn added_instances(stack: &Deployment, next: &Revision, set: &Options) -> usize {
    let added = |name: &String| {
        let running = stack.services.get(name).map_or(0, |service| service.index_limit());
        stack.count_after(name, next, set).saturating_sub(running) as usize
    };
    next.services.keys().map(added).sum()
}

fn describe(stack: &Deployment, next: &Revision, number: u64, effects: plan::Plan) -> Plan {
    Plan {
        stack: stack.name().to_owned(),
        revision: number,
        changes: effects.descriptions(),
        effects,
        notes: next.package.as_ref().and_then(|package| package.notes.clone()),
        warnings: Vec::new(),
        preview: None,
        upload_role: None,
    }
}
