//! The configuration loader. It merges the command line, the environment and the files under `/etc` into one canonical command
//! line, which clap then parses. Everything is derived from the clap definitions, so a new flag needs no code here.

mod command_line;
mod etc;
mod names;
pub mod unsupported;
pub mod values;

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    fmt,
    path::{Path, PathBuf},
};

use clap::{
    Arg, ArgMatches, Command,
    error::{ContextKind, ContextValue, ErrorKind},
};

use command_line::CommandLine;
pub use names::{Daemon, RENAMED, Scope, Target};
use unsupported::Group;

/// What the loader must know of a program, besides its flags.
#[derive(Clone, Copy)]
pub struct Rules {
    /// The daemon that a path of subcommands runs.
    pub daemon_at: fn(&[&str]) -> Option<Daemon>,
    /// The flags of the original daemon that are not implemented.
    pub unsupported: fn(Daemon) -> Vec<&'static Group>,
}

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    CommandLine,
    Variable(String),
    File(PathBuf),
    /// A variable that a shell script in `/etc/default` sets.
    Script(String, PathBuf),
    Default,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::CommandLine => f.write_str("command line"),
            Source::Variable(name) => write!(f, "variable {name}"),
            Source::File(path) => write!(f, "file {}", path.display()),
            Source::Script(name, path) => write!(f, "variable {name} in {}", path.display()),
            Source::Default => f.write_str("default"),
        }
    }
}

/// A name and value as one source spells them. A switch has no value.
struct Entry {
    name: String,
    value: Option<OsString>,
    source: Source,
}

/// The effective value of a flag, with secrets hidden.
#[derive(Debug)]
pub struct Setting {
    pub value: Option<String>,
    pub source: Source,
}

/// What the loader found.
#[derive(Debug, Default)]
pub struct Loaded {
    pub settings: BTreeMap<String, Setting>,
    /// To be logged once logging is set up.
    pub warnings: Vec<String>,
}

impl Loaded {
    /// The flags that have a value, for `/flags`.
    pub fn values(&self) -> BTreeMap<String, String> {
        self.settings.iter().filter_map(|(name, setting)| Some((name.clone(), setting.value.clone()?))).collect()
    }
}

/// Parses `line`, whose first word is the program's name, together with all other sources.
pub fn load(command: Command, rules: Rules, line: Vec<OsString>) -> Result<(ArgMatches, Loaded), clap::Error> {
    let mut loader = Loader { scope: Scope::new(&command, rules), chosen: BTreeMap::new(), warnings: Vec::new() };
    let line = loader.merge(line).map_err(|why| clap::Error::raw(ErrorKind::ValueValidation, format!("{why}\n")))?;
    let Loader { scope, chosen, warnings } = loader;
    // Parsing consumes the definition. A copy of all its subcommands would slow down every start.
    let selected =
        Selected { path: scope.path().map(str::to_owned).collect(), flags: scope.flags().cloned().collect(), chosen };
    let matches = selected.without_variables(command, 0).try_get_matches_from(line);
    let matches = matches.map_err(|error| selected.name_source(error))?;
    let settings = selected.settings(&matches);
    Ok((matches, Loaded { settings, warnings }))
}

struct Loader<'a> {
    scope: Scope<'a>,
    /// The winning value of each flag that is set, by canonical name.
    chosen: BTreeMap<String, (OsString, Source)>,
    warnings: Vec<String>,
}

impl Loader<'_> {
    /// Applies the sources in order of falling precedence.
    fn merge(&mut self, line: Vec<OsString>) -> Result<Vec<OsString>, String> {
        let CommandLine { mut words, flags_at, asks_for_help } = self.read_command_line(line)?;
        if asks_for_help {
            return Ok(words);
        }
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            let name = name.into_string().ok()?;
            Some(Entry { name: self.scope.flag_of_variable(&name)?, value: Some(value), source: Source::Variable(name) })
        });
        // A framework's own variables override those that it shares with the other daemons.
        let is_own =
            |entry: &Entry| matches!(&entry.source, Source::Variable(name) if self.scope.own_variable(name).is_some());
        let (own, variables): (Vec<_>, Vec<_>) = variables.partition(is_own);
        let mut added = self.apply(&own)?;
        added.extend(self.apply(&variables)?);
        if self.scope.is_run() && !self.chosen.contains_key("master") {
            self.check_embedded_agent(&variables)?;
        }
        let root = self.chosen.get("config_root").map_or(Path::new(etc::ROOT), |(root, _)| Path::new(root));
        for layer in etc::layers(root, &self.scope)? {
            added.extend(self.apply(&layer)?);
        }
        words.splice(flags_at..flags_at, added);
        Ok(words)
    }

    /// Applies entries of equal precedence, and returns the words to add to the command line.
    fn apply(&mut self, layer: &[Entry]) -> Result<Vec<OsString>, String> {
        let overridden: Vec<String> = self.chosen.keys().cloned().collect();
        let mut words = Vec::new();
        for entry in layer {
            let Some((target, negated)) = self.scope.find(&entry.name) else {
                self.unknown(entry)?;
                continue;
            };
            let name = target.name();
            if overridden.iter().any(|set| set == name) {
                continue;
            }
            let earlier = self.chosen.get(name).cloned();
            let word = self.set(target, negated, entry.value.as_deref(), &entry.source)?;
            match earlier {
                None => words.extend(word),
                Some((value, _)) if value == self.chosen[name].0 => {}
                Some((_, other)) => {
                    return Err(format!("{other} and {} set --{name} to different values; remove one", entry.source));
                }
            }
        }
        Ok(words)
    }

    /// Records a value, and returns the word that passes it to clap.
    fn set(
        &mut self,
        target: Target<'_>,
        negated: bool,
        raw: Option<&OsStr>,
        source: &Source,
    ) -> Result<Option<OsString>, String> {
        let name = target.name();
        let failed = |why: String| format!("--{name} ({source}): {why}");
        // An empty variable turns a framework's switch on, as in the original Marathon.
        let raw = raw.filter(|raw| !(raw.is_empty() && target.is_boolean() && self.scope.framework().is_some()));
        let value = values::resolve(target, negated, raw, self.scope.daemon.is_some()).map_err(failed)?;
        let is_first = self.chosen.insert(name.to_owned(), (value.clone(), source.clone())).is_none();
        let from_file =
            matches!(source, Source::File(_)) || raw.is_some_and(|raw| raw.as_encoded_bytes().starts_with(b"file://"));
        if from_file && value.is_empty() && matches!(target, Target::Flag(_)) {
            self.warnings.push(format!("--{name} ({source}): the file is empty"));
        }
        match target {
            Target::Unsupported(_, group) => {
                group.check(&value.to_string_lossy()).map_err(failed)?;
                self.warnings.extend(is_first.then(|| format!("--{name} ({source}) has no effect: {}", group.reason)));
                Ok(None)
            }
            Target::Flag(flag) if !flag.get_action().takes_values() => {
                Ok((value == "true").then(|| format!("--{name}").into()))
            }
            Target::Flag(_) => Ok(Some([format!("--{name}=").into(), value].into_iter().collect())),
        }
    }

    /// Without `--master`, `mesos run` starts an agent, which must not ignore a request for security or isolation either.
    fn check_embedded_agent(&self, variables: &[Entry]) -> Result<(), String> {
        for Entry { name, value, source } in variables.iter().filter(|entry| self.scope.find(&entry.name).is_none()) {
            if let Some((name, group)) = self.scope.find_unsupported(Daemon::Agent, &names::canonical(name)) {
                let value = values::resolve(Target::Unsupported(name, group), false, value.as_deref(), true);
                value.and_then(|value| group.check(&value.to_string_lossy())).map_err(|why| format!("{source}: {why}"))?;
            }
        }
        Ok(())
    }

    fn unknown(&mut self, Entry { name, source, .. }: &Entry) -> Result<(), String> {
        // Programs share an environment, but each daemon has its own directory, and each framework its own prefix.
        let is_shared = match source {
            Source::Variable(variable) | Source::Script(variable, _) => self.scope.own_variable(variable).is_none(),
            source => !matches!(source, Source::File(_)),
        };
        if self.scope.daemon.is_none() || (is_shared && self.scope.is_used_elsewhere(name)) {
            return Ok(());
        }
        // Only this daemon reads its directory, so the file is a mistyped setting, and may be one that restricts access.
        if matches!(source, Source::File(_)) {
            return Err(format!("{source} is no setting, because there is no flag --{name}; rename or remove it"));
        }
        if ["acl", "authenticat", "authoriz", "credential", "firewall", "isolat", "ssl"]
            .iter()
            .any(|prefix| name.starts_with(prefix))
        {
            return Err(format!(
                "{source} looks like a security setting, but there is no flag --{name}; correct or remove it"
            ));
        }
        self.warnings.push(format!("ignoring unknown {source}"));
        Ok(())
    }
}

/// The selected subcommand, after all sources are merged.
struct Selected {
    /// The subcommands that lead to it.
    path: Vec<String>,
    flags: Vec<Arg>,
    chosen: BTreeMap<String, (OsString, Source)>,
}

impl Selected {
    /// Keeps clap from reading variables that the canonical command line cannot override.
    fn without_variables(&self, command: Command, depth: usize) -> Command {
        let strip = |flag: Arg| {
            let is_chosen = flag.get_long().is_some_and(|name| self.chosen.contains_key(name));
            if is_chosen && (flag.is_global_set() || !flag.get_action().takes_values()) { flag.env(None) } else { flag }
        };
        let is_selected = |below: &Command| self.path.get(depth).is_some_and(|name| name == below.get_name());
        command
            .mut_args(strip)
            .mut_subcommands(|below| if is_selected(&below) { self.without_variables(below, depth + 1) } else { below })
    }

    /// Adds the source of a bad value, so that the error does not blame a flag that nobody typed.
    fn name_source(&self, mut error: clap::Error) -> clap::Error {
        let Some(ContextValue::String(usage)) = error.get(ContextKind::InvalidArg) else { return error };
        let name = usage.trim_start_matches('-').split([' ', '=', '[']).next().unwrap_or_default();
        if let Some((_, source)) = self.chosen.get(name).filter(|(_, source)| *source != Source::CommandLine) {
            let tip = format!("the value comes from the {source}");
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        }
        error
    }

    fn settings(&self, mut matches: &ArgMatches) -> BTreeMap<String, Setting> {
        while let Some((_, below)) = matches.subcommand() {
            matches = below;
        }
        let setting = |flag: &Arg| {
            let name = flag.get_long()?;
            let raw = matches.try_get_raw(flag.get_id().as_str()).ok()?;
            let value = raw.map(|raw| values::redact(name, raw.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(",")));
            let source = self.chosen.get(name).map_or(Source::Default, |(_, source)| source.clone());
            Some((name.to_owned(), Setting { value, source }))
        };
        self.flags.iter().filter_map(setting).collect()
    }
}

/// The flag that locates the configuration files.
#[derive(clap::Args, Clone, Debug)]
pub struct ConfigFlags {
    /// Directory that holds the configuration files: mesos-master/, mesos-slave/, mesos/zk and default/mesos*.
    #[arg(long = "config_root", env = "MESOS_CONFIG_ROOT", value_name = "DIR", default_value = etc::ROOT)]
    pub config_root: PathBuf,
}
