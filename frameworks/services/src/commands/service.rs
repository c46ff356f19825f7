//! `mesos service`: runs and inspects stacks.

mod backups;
mod build;
pub(super) mod client;
mod control;
mod credentials;
pub(super) mod down;
pub(super) mod like;
mod logs;
mod moves;
mod own_framework;
mod platform;
mod runs;
pub(super) mod up;
mod uploads;
pub(super) mod verbs;
pub(super) mod views;
mod wait;
pub(super) mod why;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use mesos_client::{
    deploy::{kind::Kind, states::StateFilter},
    failure::Failure,
    output,
    plan::{self, Operation, Outcome, WaitFlags, YesFlag},
    remote::escaped,
    rest::read_text,
};
use serde_json::json;

use self::{
    client::{Client, SchedulerFlags},
    control::Control,
    up::{NameFlags, OptionFlags},
};
use crate::model::{self, ScaleRequest, StackView, UpRequest};

#[derive(Subcommand, Debug)]
pub(crate) enum ServiceCommand {
    /// Create or update a stack.
    #[command(after_help = "Examples:\n  mesos service up shop.yaml\n  mesos service up --name shop --set replicas=5")]
    #[command(visible_alias = "deploy")]
    Up {
        #[command(flatten)]
        stack: StackArgs,
        /// Only show what would change, and whether the new instances fit.
        #[arg(long, conflicts_with = "wait")]
        dry_run: bool,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Show what `up` would change, like `up --dry-run`.
    Plan {
        #[command(flatten)]
        stack: StackArgs,
        #[command(flatten)]
        scheduler: SchedulerFlags,
    },
    /// List the stacks.
    List {
        #[command(flatten)]
        filter: StateFilter,
        #[command(flatten)]
        scheduler: SchedulerFlags,
    },
    /// List instances, with their address, agent, state and role.
    #[command(after_help = "Example:\n  mesos service ps 'kafka*'")]
    Ps {
        /// Selects stacks, services or instances by name, with * and ?.
        #[arg(default_value = "*", value_name = "GLOB")]
        pattern: String,
        #[command(flatten)]
        scheduler: SchedulerFlags,
    },
    /// Show a stack's services, options and revisions.
    Show(views::ShowArgs),
    /// Print the addresses of a service's ready instances, separated by commas.
    Endpoints(views::EndpointsArgs),
    /// Print what a client needs to connect to a service that has auth or tls.
    #[command(after_help = "Examples:\n  mesos service credentials redis\n  mesos service credentials redis ca > ca.pem")]
    Credentials(credentials::CredentialsArgs),
    /// Print the output of instances: by default, the last 100 lines of both streams.
    Logs(logs::LogsArgs),
    /// Set the number of a service's instances. Removed instances keep their volumes.
    Scale {
        /// STACK.SERVICE, or a stack with one service.
        service: String,
        /// The number of instances.
        instances: u32,
        /// Remove instances at once, without their hook `leave`.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Restart a service's instances by its rules for updates, or one instance at once.
    Restart {
        /// STACK.SERVICE, a stack with one service, or STACK.SERVICE-INDEX.
        name: String,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Rebuild an instance of a stateful service with a new, empty volume, for example because its host is gone.
    Replace {
        /// STACK.SERVICE-INDEX, as shown by `mesos service ps`.
        instance: String,
        /// Destroy the old volume. Otherwise it is kept, and can be adopted again.
        #[arg(long)]
        destroy_data: bool,
        /// Replace it even if it is ready.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Move an instance with its volume to another host. It stops only for the final copy.
    #[command(after_help = "Example:\n  mesos service move shop.db-0 --to host2")]
    Move(moves::MoveArgs),
    /// List the runs of a stack's jobs, hooks `release` and commands, or start or cancel one.
    #[command(after_help = "Examples:\n  mesos service runs shop\n  mesos service runs shop.web --start nightly")]
    Runs(runs::RunsArgs),
    /// Go back to an earlier revision of a stack.
    Rollback {
        /// The stack.
        stack: String,
        /// The revision [default: the latest earlier one that was rolled out completely].
        #[arg(long, value_name = "REVISION")]
        to: Option<u64>,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Back up a service's data, to a directory that all agents mount or to S3.
    #[command(after_help = "Example:\n  mesos service backup redis --to /mnt/backups")]
    Backup(backups::BackupArgs),
    /// Replace a service's data with a backup, which may be that of another stack.
    #[command(after_help = "Example:\n  mesos service restore redis --from /mnt/backups --destroy-data")]
    Restore(backups::RestoreArgs),
    /// List a service's last backups and restores, or cancel the one in progress.
    Backups(backups::ListArgs),
    /// Remove a stack. Its volumes are kept.
    #[command(visible_alias = "remove")]
    Down(DownArgs),
    /// List volumes, or adopt or destroy one.
    Volumes {
        #[command(subcommand)]
        action: Option<VolumeCommand>,
        #[command(flatten)]
        scheduler: SchedulerFlags,
    },
    /// Print the JSON Schema of stack files.
    Schema,
}

#[derive(Subcommand, Debug)]
pub(crate) enum VolumeCommand {
    /// Give an unknown volume to the instance that its ID names. That instance's own volume becomes unknown.
    Adopt(VolumeArgs),
    /// Destroy a kept or unknown volume, with its data.
    Destroy {
        #[command(flatten)]
        volume: VolumeArgs,
        #[command(flatten)]
        wait: WaitFlags,
    },
}

#[derive(Args, Debug)]
pub(crate) struct VolumeArgs {
    /// As shown by `mesos service volumes`.
    id: String,
    #[command(flatten)]
    scheduler: SchedulerFlags,
}

#[derive(Args, Debug)]
pub(crate) struct StackArgs {
    /// A stack file in YAML or JSON, or - for stdin [default: the one that the stack --name has].
    #[arg(required_unless_present = "name")]
    file: Option<PathBuf>,
    /// First compile the uploads in target/ with Cargo, unoptimised. For servers, write --build=release.
    #[arg(long, value_name = "PROFILE", num_args = 0..=1, require_equals = true, default_missing_value = "dev", requires = "file")]
    build: Option<String>,
    #[command(flatten)]
    names: NameFlags,
    #[command(flatten)]
    options: OptionFlags,
}

/// The flags of every command that changes a stack.
#[derive(Args, Debug)]
pub(crate) struct ChangeFlags {
    #[command(flatten)]
    pub(super) consent: YesFlag,
    #[command(flatten)]
    pub(super) wait: WaitFlags,
    #[command(flatten)]
    pub(super) scheduler: SchedulerFlags,
}

#[derive(Args, Debug)]
pub(crate) struct DownArgs {
    /// The stack.
    pub(super) stack: String,
    /// Also destroy its volumes, with their data.
    #[arg(long)]
    pub(super) destroy_data: bool,
    #[command(flatten)]
    pub(super) change: ChangeFlags,
}

pub(super) fn run(command: ServiceCommand, as_json: bool) -> Result<(), Failure> {
    match command {
        ServiceCommand::Up { stack, dry_run, change } => {
            Client::with(&change.scheduler, async |client| stack.up(client, dry_run, &change, as_json).await)
        }
        ServiceCommand::Plan { stack, scheduler } => {
            let flags = ChangeFlags { consent: YesFlag::default(), wait: WaitFlags::unless_detached(true), scheduler };
            Client::with(&flags.scheduler, async |client| stack.up(client, true, &flags, as_json).await)
        }
        ServiceCommand::List { filter, scheduler } => {
            let stacks = Client::with(&scheduler, async |client| client.stacks_in(&filter).await)?;
            views::list(&stacks, as_json, filter.if_empty("no stacks; add one with `mesos service deploy FILE`"))
        }
        ServiceCommand::Ps { pattern, scheduler } => {
            Client::with(&scheduler, async |client| views::ps(client, &pattern, as_json).await)
        }
        ServiceCommand::Show(args) => {
            Client::with(&args.scheduler, async |client| views::show(client, &args, as_json).await)
        }
        ServiceCommand::Endpoints(args) => {
            Client::with(&args.scheduler, async |client| views::endpoints(client, &args, as_json).await)
        }
        ServiceCommand::Logs(args) => {
            Client::with(&args.scheduler, async |client| logs::print(client, &args, as_json).await)
        }
        ServiceCommand::Scale { service, instances, force, change } => {
            change.control(as_json, async |control| control.scale(&service, ScaleRequest { instances, force }).await)
        }
        ServiceCommand::Restart { name, change } => change.control(as_json, async |control| control.restart(&name).await),
        ServiceCommand::Replace { instance, destroy_data, force, change } => {
            change.control(as_json, async |control| control.replace(&instance, destroy_data, force).await)
        }
        ServiceCommand::Rollback { stack, to, change } => {
            Client::with(&change.scheduler, async |client| change.roll_back(client, &stack, to, as_json).await)
        }
        ServiceCommand::Move(args) => moves::run(&args, as_json),
        ServiceCommand::Runs(args) => runs::run(&args, as_json),
        ServiceCommand::Credentials(args) => credentials::print(&args, as_json),
        ServiceCommand::Backup(args) => backups::back_up(args, as_json),
        ServiceCommand::Restore(args) => backups::restore(args, as_json),
        ServiceCommand::Backups(args) => backups::list(&args, as_json),
        ServiceCommand::Down(args) => down::remove(&args, as_json),
        ServiceCommand::Volumes { action: None, scheduler } => {
            Client::with(&scheduler, async |client| views::volumes(client, as_json).await)
        }
        ServiceCommand::Volumes { action: Some(action), .. } => change_volume(&action, as_json),
        ServiceCommand::Schema => output::json(&model::schema()),
    }
}

impl ChangeFlags {
    async fn run(&self, client: &Client, operation: &mut impl Operation) -> Result<Outcome, Failure> {
        plan::run(&client.cluster().node, operation, self.consent.into(), self.wait).await
    }

    /// Applies a change, and prints the stack's state afterwards.
    fn control(
        &self,
        as_json: bool,
        change: impl AsyncFnOnce(&Control<'_>) -> Result<StackView, Failure>,
    ) -> Result<(), Failure> {
        Client::with(&self.scheduler, async |client| {
            let control = Control { client, flags: self, as_json };
            control.print(&change(&control).await?)
        })
    }
}

impl StackArgs {
    async fn up(&self, client: &Client, dry_run: bool, flags: &ChangeFlags, as_json: bool) -> Result<(), Failure> {
        let mut request = UpRequest { dry_run, ..self.names.request(&self.options) };
        let mut files = Vec::new();
        if let Some(file) = &self.file {
            let source = read_text(file)?;
            Kind::Stack.check(file, &source)?;
            let stack =
                model::StackFile::parse(&source).map_err(|why| Failure::new(format!("{}: {why}", file.display())))?;
            request.source = Some(source);
            files = uploads::attach(client, file, &stack, self.build.as_deref(), flags.consent.into(), &mut request).await?;
        }
        flags.submit_with_uploads(client, &request, &files, as_json).await
    }
}

fn change_volume(action: &VolumeCommand, as_json: bool) -> Result<(), Failure> {
    let (VolumeCommand::Adopt(volume) | VolumeCommand::Destroy { volume, .. }) = action;
    let VolumeArgs { id, scheduler } = volume;
    let path = format!("volumes/{}", escaped(id));
    let result = Client::with(scheduler, async |client| {
        let VolumeCommand::Destroy { wait, .. } = action else {
            let () = client.send_once("POST", &format!("{path}/adopt"), &()).await?;
            return Ok("adopted");
        };
        let volumes = client.volumes(|volume| volume.id == *id).await?;
        let () = client.send_once("DELETE", &path, &()).await?;
        if wait.detach {
            return Ok("destroyed when its agent next offers it");
        }
        let cluster = client.cluster();
        plan::wait(&cluster.node, *wait, async || plan::volumes::destruction(cluster, &volumes).await).await?;
        Ok("destroyed")
    })?;
    if as_json {
        output::json(&json!({ "volume": id, "result": result }))
    } else {
        output::line(format!("{id} is {result}"))
    }
}
