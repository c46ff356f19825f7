//! Where a service's program comes from: the member `program` of a stack file.

pub(crate) mod preflight;
pub(crate) mod status;
mod task;

use libprocess::collections::Collect;
use mesos_download::programs::Request;
use minijinja::Value;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    stack::{Options, Resolver, Service, StackFile, Text, is_path_character, require},
    template,
};

/// The source of a program. Without one, it must be on the agents' PATH.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Program {
    /// A container image.
    pub(crate) image: String,
    /// An archive to fetch and unpack.
    pub(crate) url: String,
    /// The archive's SHA-256 checksum.
    pub(crate) sha256: String,
    /// The program's directory. A relative one is in the sandbox.
    pub(crate) path: String,
    /// Commands that must be on PATH.
    needs: Vec<String>,
    /// Commands or absolute files, with | between alternatives. An agent that has all installs nothing. The default is needs.
    provides: Option<Vec<String>>,
    /// Packages to install from conda-forge, as NAME=VERSION.
    conda: Vec<String>,
    /// Maven artifacts to install with their dependencies, as GROUP:ARTIFACT:VERSION.
    maven: Vec<String>,
    /// A script whose last line is the program's version.
    #[serde(skip_serializing)]
    version_command: String,
    /// Prints the source and the version.
    #[serde(skip)]
    pub(crate) probe: Option<Text>,
    /// The options that were set for packages, although path, url or image takes precedence.
    #[serde(skip)]
    overridden_options: Vec<String>,
}

/// The members of the stack's program that are different for one service.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ServiceProgram {
    /// A container image.
    image: Option<String>,
    /// An archive to fetch and unpack.
    url: Option<String>,
    /// The archive's SHA-256 checksum.
    sha256: Option<String>,
    /// The program's directory.
    path: Option<String>,
    /// Commands that must be on PATH.
    needs: Option<Vec<String>>,
    /// Commands or absolute files. An agent that has all installs nothing.
    provides: Option<Vec<String>>,
    /// Packages to install from conda-forge.
    conda: Option<Vec<String>>,
    /// Maven artifacts to install.
    maven: Option<Vec<String>>,
    /// A script whose last line is the program's version.
    version_command: Option<String>,
}

impl StackFile {
    /// Whether a service would run in an image, if these options were set.
    pub(crate) fn has_image(&self, set: &Options) -> bool {
        let default = self.all_options().remove("image").and_then(|option| option.default);
        set.get("image").or(default.as_ref()).and_then(|image| image.as_str()).is_some_and(|image| !image.is_empty())
            || self
                .services
                .values()
                .flat_map(|service| [&service.image, &service.program.image])
                .flatten()
                .any(|image| !image.is_empty())
    }
}

impl Program {
    /// The program of a resolved service. `set` has the options that the user has set.
    pub(crate) fn of_service(&self, service: &Service, set: &Options, context: &Value) -> Result<Program, String> {
        let resolver = Resolver(context);
        let mut program = self.overridden(service.program.clone(), &resolver)?;
        if let Some(image) = &service.image {
            program.image.clone_from(image);
        }
        let mentions = program.conda.iter().chain(&program.maven).flat_map(|entry| template::mentions(entry)).collect_set();
        let chosen = Vec::from_iter(set.keys().filter(|name| mentions.contains(&format!("options.{name}"))).cloned());
        resolver.list("program.conda", &mut program.conda)?;
        resolver.list("program.maven", &mut program.maven)?;
        resolver.list("program.needs", &mut program.needs)?;
        let inherits_packages = service.program.conda.is_none() && service.program.maven.is_none();
        if program.explicit_source().is_some() || (inherits_packages && self.explicit_source().is_some()) {
            program.overridden_options.clone_from(&chosen);
            program.conda.clear();
            program.maven.clear();
        }
        let mut provides = Vec::new();
        if program.installs() && chosen.is_empty() {
            provides = program.provides.take().unwrap_or_else(|| program.needs.clone());
            resolver.list("program.provides", &mut provides)?;
        }
        program.provides = Some(provides);
        program.probe = status::probe(&program);
        Ok(program)
    }

    fn overridden(&self, own: ServiceProgram, resolver: &Resolver<'_>) -> Result<Program, String> {
        let stack = self.clone();
        let text = |member, own: Option<String>, inherited| match own {
            Some(mut text) => resolver.text(member, &mut text).map(|()| text),
            None => Ok(inherited),
        };
        Ok(Program {
            image: text("program.image", own.image, stack.image)?,
            url: text("program.url", own.url, stack.url)?,
            sha256: text("program.sha256", own.sha256, stack.sha256)?,
            path: text("program.path", own.path, stack.path)?,
            needs: own.needs.unwrap_or(stack.needs),
            provides: own.provides.or(stack.provides),
            conda: own.conda.unwrap_or(stack.conda),
            maven: own.maven.unwrap_or(stack.maven),
            version_command: own.version_command.unwrap_or(stack.version_command),
            probe: None,
            overridden_options: Vec::new(),
        })
    }

    pub(crate) fn validate(&self) -> Result<(), String> {
        require(self.url.is_empty() == self.sha256.is_empty(), || "url and sha256 must be set together")?;
        let is_checksum = self.sha256.len() == 64 && self.sha256.bytes().all(|byte| byte.is_ascii_hexdigit());
        require(self.sha256.is_empty() || is_checksum, || "sha256: expected 64 hexadecimal digits")?;
        let is_word = |name: &String| name.chars().all(is_path_character);
        require(self.needs.iter().all(is_word), || "needs: a command has only letters, digits and ._-/")?;
        self.request().validate()
    }

    /// The member that takes precedence over the agents' `PATH` and over installing.
    fn explicit_source(&self) -> Option<&'static str> {
        let members = [("url", &self.url), ("image", &self.image), ("path", &self.path)];
        members.into_iter().find(|(_, value)| !value.is_empty()).map(|(name, _)| name)
    }

    fn installs(&self) -> bool {
        !self.conda.is_empty() || !self.maven.is_empty()
    }

    /// What its tasks ask of their agents.
    pub(crate) fn request(&self) -> Request {
        Request { conda: self.conda.clone(), maven: self.maven.clone(), provides: self.provides.clone().unwrap_or_default() }
    }
}
