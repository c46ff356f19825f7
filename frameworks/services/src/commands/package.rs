//! `mesos package`: the catalogue, and the stacks that were installed from it.

mod replies;
mod repositories;
mod universe;

use clap::{Args, Subcommand};
use mesos_client::{
    failure::Failure,
    output,
    remote::escaped,
    table::{Table, printable},
};
use serde_json::json;

use crate::{
    commands::service::{
        self, ChangeFlags, DownArgs,
        client::{Client, SchedulerFlags},
        up::{NameFlags, OptionFlags},
        views::{self, paragraph, plain},
    },
    model::{PackageView, UpRequest},
};

#[derive(Subcommand, Debug)]
pub(crate) enum PackageCommand {
    /// List the packages in the catalogue.
    Search {
        /// Text in a package's name, description or tags.
        word: Option<String>,
        #[command(flatten)]
        scheduler: SchedulerFlags,
    },
    /// Show a package with its options.
    #[command(visible_alias = "show")]
    Describe {
        /// The package.
        package: String,
        #[command(flatten)]
        version: VersionFlag,
        /// Print its stack file instead.
        #[arg(long)]
        source: bool,
        #[command(flatten)]
        scheduler: SchedulerFlags,
    },
    /// Create a stack from a package. Manage it with `mesos service`.
    #[command(after_help = "Example:\n  mesos package install kafka --set brokers=3")]
    #[command(visible_alias = "deploy")]
    Install {
        /// The package.
        package: String,
        #[command(flatten)]
        version: VersionFlag,
        #[command(flatten)]
        names: NameFlags,
        #[command(flatten)]
        options: OptionFlags,
        /// Only show what would change, and whether the new instances fit.
        #[arg(long, conflicts_with = "wait")]
        dry_run: bool,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// List the stacks and Marathon apps that were installed from packages.
    List(SchedulerFlags),
    /// Update an installed stack to its package's newest version, and change its options.
    #[command(after_help = "Example:\n  mesos package upgrade kafka --set config.log.retention.hours=24")]
    Upgrade {
        /// The stack.
        stack: String,
        #[command(flatten)]
        version: VersionFlag,
        #[command(flatten)]
        options: OptionFlags,
        /// Only show what would change, and whether the new instances fit.
        #[arg(long, alias = "plan", conflicts_with = "wait")]
        dry_run: bool,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Remove an installed stack. Its volumes are kept. For a Universe package, give its app's id, such as /nginx.
    #[command(visible_alias = "remove")]
    Uninstall(DownArgs),
    /// Manage the repositories of packages.
    #[command(subcommand)]
    Repo(repositories::RepoCommand),
}

#[derive(Args, Debug)]
pub(crate) struct VersionFlag {
    /// The package's version [default: the newest].
    #[arg(long, value_name = "VERSION")]
    package_version: Option<String>,
}

pub(super) fn run(command: PackageCommand, as_json: bool) -> Result<(), Failure> {
    match command {
        PackageCommand::Search { word, scheduler } => {
            let path = format!("packages?query={}", escaped(&word.unwrap_or_default()));
            search(&Client::with(&scheduler, async |client| client.list(&path).await)?, as_json)
        }
        PackageCommand::Describe { package, version, source, scheduler } => {
            let path = package_path(&package, &version);
            let package: PackageView = Client::with(&scheduler, async |client| client.get(&path).await)?;
            if source {
                views::print_source(&package.source.unwrap_or_default(), as_json)
            } else {
                describe(&package, as_json)
            }
        }
        PackageCommand::Install { package, version, names, options, dry_run, change } => {
            let path = package_path(&package, &version);
            let (package, version) = (Some(package), version.package_version);
            let request = UpRequest { package, version, only_new: true, dry_run, ..names.request(&options) };
            let scheduler = &change.scheduler;
            if Client::with(scheduler, async |client| client.get::<PackageView>(&path).await)?.is_universe {
                return universe::install(&request, &change, as_json);
            }
            Client::with(scheduler, async |client| change.submit(client, &request, as_json).await)
        }
        PackageCommand::List(scheduler) => Client::with(&scheduler, async |client| {
            let mut stacks = client.stacks().await?;
            stacks.retain(|stack| stack.package.is_some());
            universe::list_with(client, &stacks, as_json).await
        }),
        PackageCommand::Upgrade { stack, version, options, dry_run, change } => {
            Client::with(&change.scheduler, async |client| {
                let package = client.stack(&stack).await?.package;
                if package.is_none() {
                    return Err(Failure::new(format!("{stack} was not installed from a package; use `mesos service up`")));
                }
                let (name, version, options) = (Some(stack), version.package_version, options.options());
                change
                    .submit(client, &UpRequest { name, package, version, options, dry_run, ..UpRequest::default() }, as_json)
                    .await
            })
        }
        PackageCommand::Uninstall(args) if args.stack.starts_with('/') => universe::uninstall(&args, as_json),
        PackageCommand::Uninstall(args) => service::down::remove(&args, as_json),
        PackageCommand::Repo(command) => repositories::run(command, as_json),
    }
}

fn package_path(package: &str, version: &VersionFlag) -> String {
    let query = version.package_version.as_ref().map(|version| format!("?version={}", escaped(version)));
    format!("packages/{}{}", escaped(package), query.unwrap_or_default())
}

fn search(packages: &[PackageView], as_json: bool) -> Result<(), Failure> {
    if as_json {
        return output::json(&json!(packages));
    }
    let mut table = Table::new(&["PACKAGE", "VERSION", "REPOSITORY", "DESCRIPTION"]);
    for PackageView { name, repository, package, .. } in packages {
        table.row([name, &package.version, repository, &package.description].map(String::clone));
    }
    views::print(&table)
}

fn describe(view: &PackageView, as_json: bool) -> Result<(), Failure> {
    if as_json {
        return output::json(&json!(view));
    }
    let package = &view.package;
    let lines = [
        format!("{} {}: {}", view.name, package.version, package.description),
        format!("Repository: {}, with the versions {}", view.repository, view.versions.join(", ")),
        format!("Tested: {}", package.tested.as_deref().unwrap_or("not stated")),
        String::new(),
    ];
    for line in &lines {
        output::line(printable(line))?;
    }
    let mut table = Table::new(&["OPTION", "TYPE", "DEFAULT", "DESCRIPTION"]);
    for (name, option) in &view.options {
        let kind = plain(&json!(option.kind));
        let default =
            option.default.as_ref().map_or_else(|| if kind == "map" { "{}" } else { "(required)" }.to_owned(), plain);
        let mut description = option.description.clone();
        if !option.choices.is_empty() {
            description += &format!(" ({})", Vec::from_iter(option.choices.iter().map(plain)).join(", "));
        }
        table.row([name.clone(), kind, default, description]);
    }
    views::print(&table)?;
    if let Some(notes) = &package.notes {
        paragraph(notes)?;
    }
    Ok(())
}
