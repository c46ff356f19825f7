//! `mesos app` and `mesos why app`: manage the apps, pods and groups of Marathon.

mod changes;
mod logs;
mod outcome;
mod removal;
mod replies;
pub(super) mod verbs;
mod views;
mod volumes;

use clap::{Args, Subcommand};
use mesos_client::{
    deploy::{definition::DefinitionArgs, kind::Kind, preview, states::StateFilter},
    failure::Failure,
    logs::{
        OutputFlags,
        excerpt::{self, FailedTask},
    },
    output,
    plan::{ConsentFlags, YesFlag},
    remote::{RemoteFlags, escaped, on},
    rest::{self, Rest},
    table::printable,
};
use serde_json::json;

use self::{
    changes::ChangeFlags,
    removal::RemoveArgs,
    replies::{AppState, Info, Versions},
};
use crate::intent::Intent;

#[derive(Subcommand, Debug)]
pub(crate) enum AppCommand {
    /// Create or replace an app, a list of apps, a pod or a group, and follow its deployment.
    #[command(after_help = "Examples:\n  mesos app deploy web.json --timeout 5mins\n  \
                            echo '{\"id\": \"nap\", \"cmd\": \"sleep 600\"}' | mesos app deploy -")]
    Deploy {
        #[command(flatten)]
        file: DefinitionArgs,
        #[command(flatten)]
        consent: ConsentFlags,
        #[command(flatten)]
        change: ChangeFlags,
        #[command(flatten)]
        marathon: MarathonFlags,
    },
    /// List apps and pods.
    List {
        #[command(flatten)]
        filter: StateFilter,
        #[command(flatten)]
        marathon: MarathonFlags,
    },
    /// Show an app's versions and tasks; with --json, its whole definition.
    Show(AppArgs),
    /// Change the number of instances; 0 suspends the app.
    Scale {
        #[command(flatten)]
        target: ChangeArgs,
        /// The new number of instances.
        instances: u32,
    },
    /// Replace all instances, following the upgrade strategy.
    Restart(ChangeArgs),
    /// Go back to the previous configuration, and keep the number of instances. It skips versions that were rolled back.
    Rollback {
        #[command(flatten)]
        target: ChangeArgs,
        /// Return to this version instead, as listed by `mesos app show`.
        #[arg(long, value_name = "VERSION")]
        to: Option<String>,
    },
    /// Kill an app's instances, and delete it. Its persistent volumes stay, unless you add --destroy-data.
    Remove(RemoveArgs),
    /// List the instances' persistent volumes, and adopt or destroy those that Marathon does not know.
    Volumes(VolumesArgs),
    /// Print the output of an app's newest task, or of its last failed task if none runs.
    Logs {
        #[command(flatten)]
        app: AppArgs,
        #[command(flatten)]
        output: OutputFlags,
        /// Print the output of all instances: by default, the last 100 lines of both streams.
        #[arg(long)]
        all: bool,
    },
}

#[derive(Args, Debug)]
pub(crate) struct MarathonFlags {
    /// The instances of Marathon, separated by commas, or any one of them [default: ask the master].
    #[arg(long, env = "MESOS_MARATHON", value_name = "HOST:PORT")]
    marathon: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

impl MarathonFlags {
    /// The selected cluster, or else that of Marathon.
    async fn cluster(&self, rest: &Rest) -> Result<RemoteFlags, Failure> {
        let mut remote = self.remote.clone();
        if remote.select()?.masters.is_none() {
            remote.master = Some(rest.read::<Info>("/v2/info").await?.marathon_config.master);
        }
        Ok(remote)
    }

    fn with<T>(&self, act: impl AsyncFnOnce(&Rest) -> Result<T, Failure>) -> Result<T, Failure> {
        let mut instances = self.marathon.clone();
        if instances.is_none() && self.remote.select()?.masters.is_none() {
            // Nothing selects a cluster, so this host may run only Marathon.
            let located = rest::locate("marathon", &self.remote);
            instances = Some(located.map_or_else(|_| "127.0.0.1".to_owned(), |address| address.to_string()));
        }
        Rest::with("marathon", instances.as_deref(), crate::PORT, &self.remote, act)
    }
}

#[derive(Args, Debug)]
pub(crate) struct AppArgs {
    /// The id of an app or pod, such as /prod/web.
    id: String,
    #[command(flatten)]
    marathon: MarathonFlags,
}

#[derive(Args, Debug)]
#[command(mut_args = |flag: clap::Arg| flag.global(true))]
pub(crate) struct VolumesArgs {
    #[command(subcommand)]
    action: Option<volumes::Action>,
    #[command(flatten)]
    marathon: MarathonFlags,
}

#[derive(Args, Debug)]
pub(crate) struct ChangeArgs {
    #[command(flatten)]
    app: AppArgs,
    #[command(flatten)]
    consent: YesFlag,
    #[command(flatten)]
    change: ChangeFlags,
}

pub(super) fn run(command: AppCommand, as_json: bool) -> Result<(), Failure> {
    let apply = |marathon: &MarathonFlags, intent, consent, flags| {
        marathon.with(async |rest| changes::run(rest, intent, consent, flags, as_json).await).map(drop)
    };
    match command {
        AppCommand::Deploy { file, consent, change, marathon } => {
            let definition = file.read(Kind::App, crate::unknown_members)?;
            mesos_discovery::lb::check_definition(&definition)
                .map_err(|error| Failure::new(printable(&error.to_string())))?;
            let intent = Intent::Deploy(definition);
            if file.dry_run {
                return dry_run(&marathon, &intent, &change, as_json);
            }
            apply(&marathon, intent, consent, change)
        }
        AppCommand::List { filter, marathon } => marathon.with(async |rest| views::list_all(rest, &filter, as_json).await),
        AppCommand::Show(app) => app.marathon.with(async |rest| views::show_one(rest, &app.id, as_json).await),
        AppCommand::Scale { target: ChangeArgs { app, consent, change }, instances } => {
            apply(&app.marathon, Intent::Scale { id: app.id, instances }, consent.into(), change)
        }
        AppCommand::Restart(ChangeArgs { app, consent, change }) => {
            apply(&app.marathon, Intent::Restart { id: app.id }, consent.into(), change)
        }
        AppCommand::Rollback { target: ChangeArgs { app, consent, change }, to } => {
            apply(&app.marathon, Intent::Rollback { id: app.id, to }, consent.into(), change)
        }
        AppCommand::Remove(RemoveArgs { app, change, consent, .. }) => {
            apply(&app.marathon, Intent::Remove { id: app.id, destroy_data: consent.destroy_data }, consent, change)
        }
        AppCommand::Volumes(VolumesArgs { action, marathon }) => {
            marathon.with(async |rest| volumes::run(rest, action.unwrap_or_default(), as_json).await)
        }
        AppCommand::Logs { app, output, all: true } => logs::print_all(&app, output, as_json),
        AppCommand::Logs { app, output, all: false } => logs::print_newest(&app, output, as_json),
    }
}

fn dry_run(marathon: &MarathonFlags, intent: &Intent, flags: &ChangeFlags, as_json: bool) -> Result<(), Failure> {
    let (planned, remote) =
        marathon.with(async |rest| Ok((changes::preview(rest, intent, flags).await?, marathon.cluster(rest).await?)))?;
    on(&remote, async |cluster| preview::print(cluster, &planned, as_json).await)
}

pub(super) fn why(app: &AppArgs, as_json: bool) -> Result<(), Failure> {
    app.marathon.with(async |rest| {
        let mut reply = rest.get(&why_path(&app.id)).await?;
        let mut state: AppState = rest::typed(&reply)?;
        let problems = mesos_discovery::lb::label_problems(&rest.get("/v2/apps?showPolicy=true").await?, &state.id);
        state.reasons.extend(problems.iter().map(|problem| format!("load balancer: {problem}")));
        let mut failure = None;
        if state.is_failing {
            failure = last_failure(rest, &app.id).await;
            reply["failure"] = json!(failure);
        }
        if as_json {
            reply["reasons"] = state.reasons.into();
            return output::json(&reply);
        }
        output::line(views::summary_with_warnings(&state) + &excerpt::of_failure(failure.as_ref()))
    })
}

fn why_path(id: &str) -> String {
    format!("/v2/why/{}", escaped(id))
}

/// The state of an app or pod, with the reasons for missing instances.
async fn explain(rest: &Rest, id: &str) -> Result<AppState, Failure> {
    rest.read(&why_path(id)).await
}

/// The last failed task with the end of its output.
async fn last_failure(rest: &Rest, id: &str) -> Option<FailedTask> {
    rest.read(&format!("/v2/failure/{}", escaped(id))).await.unwrap_or_default()
}

/// The URLs of an app or pod.
struct Urls {
    base: String,
    is_pod: bool,
}

impl Urls {
    fn of(state: &AppState) -> Urls {
        Urls { base: format!("/v2/{}s{}", state.kind, state.id), is_pod: state.kind == "pod" }
    }

    fn below(&self, name: &str) -> String {
        format!("{}{}{name}", self.base, if self.is_pod { "::" } else { "/" })
    }

    /// Newest first.
    async fn versions(&self, rest: &Rest) -> Result<Vec<String>, Failure> {
        let (Versions::OfApp { versions } | Versions::OfPod(versions)) = rest.read(&self.below("versions")).await?;
        Ok(versions)
    }
}
