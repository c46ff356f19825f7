//! `--modules` and `--hooks`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use libprocess::time::{millis, mins, secs};
use mesos_protocol::units::parse_duration;
use serde::Deserialize;

use crate::testing::Program;

const EXAMPLE: &str = r#"{"libraries": [{"file": "/usr/local/bin/site", "modules": [{"name": "policy"}]}]}"#;
const MAX_NAME: usize = 100;

#[derive(clap::Args, Clone, Debug, Default)]
pub struct ModuleFlags {
    /// Programs with hooks and isolators, inline or in a file: {"libraries":[{"file":PROGRAM,"modules":[{"name":NAME}]}]}.
    #[arg(long, env = "MESOS_MODULES", value_name = "JSON", value_parser = Manifest::parse)]
    modules: Option<Manifest>,

    /// The modules that see each task before it starts, in this order, separated by commas.
    #[arg(long, env = "MESOS_HOOKS", value_name = "NAMES", value_delimiter = ',')]
    hooks: Vec<String>,

    /// Runs in place of all files.
    #[arg(skip)]
    pub simulated: Option<Program>,
}

#[derive(Clone, Debug)]
pub struct ModuleSpec {
    pub name: String,
    pub(crate) file: PathBuf,
    pub(crate) parameters: BTreeMap<String, String>,
    /// For one request, including the wait for a restart.
    pub timeout: Duration,
    /// Whether a launch goes ahead if the module does not reply.
    pub passes_on_timeout: bool,
    pub check_interval: Duration,
}

impl ModuleFlags {
    pub fn hooks(&self) -> Result<Vec<ModuleSpec>, String> {
        self.select("--hooks", &self.hooks)
    }

    /// `names` are the words of `--isolation` that are not built in.
    pub fn isolators(&self, names: &[String]) -> Result<Vec<ModuleSpec>, String> {
        if let Some(name) = names.iter().find(|name| self.hooks.contains(name)) {
            return Err(format!("the module {name} is in both --hooks and --isolation; remove it from one"));
        }
        self.select("--isolation", names)
    }

    fn select(&self, flag: &str, names: &[String]) -> Result<Vec<ModuleSpec>, String> {
        let mut selected: Vec<ModuleSpec> = Vec::new();
        for name in names.iter().filter(|name| !name.is_empty()) {
            if selected.iter().any(|module| module.name == *name) {
                return Err(format!("{flag} lists {name} twice; list it once"));
            }
            let Some(module) = self.all().find(|module| module.name == *name) else {
                return Err(format!("{flag}: no module is named {name:?}; add it to --modules, as docs/modules.md shows"));
            };
            selected.push(module.clone());
        }
        Ok(selected)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &ModuleSpec> {
        self.modules.iter().flat_map(|manifest| &manifest.0)
    }
}

#[derive(Clone, Debug)]
struct Manifest(Vec<ModuleSpec>);

/// The JSON of Apache Mesos, in which a module has three more members.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Libraries {
    #[serde(default)]
    libraries: Vec<Library>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Library {
    file: Option<PathBuf>,
    /// Names a shared library, if there is no file.
    name: Option<String>,
    #[serde(default)]
    modules: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    #[serde(default)]
    parameters: Vec<Parameter>,
    timeout: Option<String>,
    on_timeout: Option<OnTimeout>,
    check_interval: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Parameter {
    key: String,
    value: String,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "snake_case")]
enum OnTimeout {
    Refuse,
    Pass,
}

impl Manifest {
    fn parse(text: &str) -> Result<Manifest, String> {
        let parsed: Libraries = serde_json::from_str(text)
            .map_err(|error| format!("{error}; write {EXAMPLE}, or the absolute path of a file"))?;
        let mut modules = Vec::new();
        let mut names = BTreeSet::new();
        for library in parsed.libraries {
            let file = library.program()?;
            for entry in library.modules {
                if !names.insert(entry.name.clone()) {
                    return Err(format!("two modules are named {}; rename one", entry.name));
                }
                modules.push(entry.into_spec(file.clone())?);
            }
        }
        Ok(Manifest(modules))
    }
}

impl Library {
    fn program(&self) -> Result<PathBuf, String> {
        let is_shared_library = |file: &str| file.ends_with(".so") || file.contains(".so.") || file.ends_with(".dylib");
        let library = match (&self.file, &self.name) {
            (Some(file), _) if is_shared_library(&file.to_string_lossy()) => file.display().to_string(),
            (Some(file), _) => return std::path::absolute(file).map_err(|error| format!("invalid file {file:?}: {error}")),
            (None, Some(name)) => name.clone(),
            (None, None) => return Err(format!("a library has no file; write {EXAMPLE}")),
        };
        Err(format!(
            "{library} is a C++ module of Apache Mesos, and cannot be loaded; docs/modules.md shows how to write ours"
        ))
    }
}

impl Entry {
    fn into_spec(self, file: PathBuf) -> Result<ModuleSpec, String> {
        let name = self.name;
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c));
        if !is_plain || !name.starts_with(|c: char| c.is_ascii_alphabetic()) || name.len() > MAX_NAME {
            return Err(format!("invalid module name {name:?}; use a letter, and then letters, digits, `_`, `-` and `.`"));
        }
        let duration = |member: &str, text: Option<String>, default| match text.as_deref().map(parse_duration) {
            None => Ok(default),
            Some(Ok(duration)) if (millis(10)..=mins(60)).contains(&duration) => Ok(duration),
            Some(_) => Err(format!("the {member} of the module {name} must be a duration from 10ms to 1hrs, such as 5secs")),
        };
        let timeout = duration("timeout", self.timeout, secs(10))?;
        let check_interval = duration("check_interval", self.check_interval, secs(5))?;
        let mut parameters = BTreeMap::new();
        for Parameter { key, value } in self.parameters {
            if parameters.insert(key.clone(), value).is_some() {
                return Err(format!("the module {name} has the parameter {key} twice; list it once"));
            }
        }
        let passes_on_timeout = self.on_timeout == Some(OnTimeout::Pass);
        Ok(ModuleSpec { name, file, parameters, timeout, passes_on_timeout, check_interval })
    }
}

impl ModuleSpec {
    pub(crate) fn with_defaults(name: &str, parameters: &[(&str, &str)]) -> Result<ModuleSpec, String> {
        let parameter = |(key, value): &(&str, &str)| Parameter { key: (*key).to_owned(), value: (*value).to_owned() };
        let parameters = parameters.iter().map(parameter).collect();
        let entry = Entry { name: name.to_owned(), parameters, timeout: None, on_timeout: None, check_interval: None };
        entry.into_spec(PathBuf::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn library(members: &str) -> Result<Manifest, String> {
        Manifest::parse(&format!(r#"{{"libraries": [{{{members}}}]}}"#))
    }

    #[test]
    fn refuses_what_it_cannot_apply() {
        for (members, expected) in [
            (r#""file": "/usr/lib/libtesthook.so", "modules": [{"name": "org_apache_mesos_TestHook"}]"#, "docs/modules.md"),
            (r#""name": "testhook""#, "C++ module"),
            (r#""modules": []"#, "has no file"),
            (r#""file": "/p", "modules": [{"name": "a/b"}]"#, "invalid module name"),
            (r#""file": "/p", "modules": [{"name": "a"}, {"name": "a"}]"#, "two modules"),
            (r#""file": "/p", "modules": [{"name": "a", "timeout": "0secs"}]"#, "from 10ms"),
            (r#""file": "/p", "modules": [{"name": "a", "on_timeout": "wait"}]"#, "`pass`"),
            (r#""file": "/p", "modules": [{"name": "a", "timout": "1secs"}]"#, "timout"),
        ] {
            let error = library(members).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn selects_modules_in_order() {
        let modules = library(r#""file": "/p", "modules": [{"name": "a"}, {"name": "b", "on_timeout": "pass"}]"#).ok();
        let flags = ModuleFlags { modules, hooks: vec!["b".into(), "a".into()], simulated: None };
        assert_eq!(Vec::from_iter(flags.hooks().unwrap().iter().map(|hook| hook.passes_on_timeout)), [true, false]);
        assert!(flags.isolators(&["a".into()]).unwrap_err().contains("both"));
        assert!(flags.isolators(&["c".into()]).unwrap_err().contains("docs/modules.md"));
    }
}
