//! The packages of the built-in repository, and of those that administrators have added.

use std::collections::BTreeMap;

use mesos_framework::{prelude::*, table::Budget};

use crate::{
    dcos::universe,
    model::{PackageView, RepositoryRequest, RepositoryView},
    stack::{OptionSpec, Package, StackFile, check_name, suggestion},
    storage,
};

/// The name and the text of each file in `packages/`.
pub(crate) const BUILT_IN: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/packages.rs"));
const BUILT_IN_NAME: &str = "built-in";
const MAX_REPOSITORIES: usize = 20;
/// With these limits, a repository is replaced in one commit.
const MAX_FILES: usize = 400;
const MAX_BYTES: usize = 768 << 10;

pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) package: Package,
    pub(crate) options: BTreeMap<String, OptionSpec>,
    pub(crate) source: String,
    /// For a package in the Universe format: the number that orders its versions.
    pub(crate) release: Option<u64>,
}

struct Repository {
    origin: String,
    entries: Vec<Entry>,
}

pub(crate) struct Catalogue {
    built_in: Repository,
    added: BTreeMap<String, Repository>,
}

impl Entry {
    fn parse(source: &str) -> Result<Entry, String> {
        if let Some(entry) = universe::entry(source)? {
            return Ok(entry);
        }
        let file = StackFile::parse(source)?;
        let options = file.all_options();
        let (Some(name), Some(package)) = (file.name, file.package) else {
            return Err("a package needs the members name and package".to_owned());
        };
        check_name("package", &name)?;
        Ok(Entry { name, package, options, source: source.to_owned(), release: None })
    }

    /// Compares the numbers in versions as numbers.
    fn version_order(&self) -> (Option<u64>, Vec<(u64, &str)>) {
        (self.release, self.package.version.split(['.', '-']).map(|part| (part.parse().unwrap_or(0), part)).collect())
    }
}

impl Catalogue {
    pub(crate) fn load(stored: &Snapshot) -> Result<Catalogue, LoadError> {
        let parse = |(file, source): &(&str, &str)| Entry::parse(source).map_err(|why| LoadError::new(*file, why));
        let entries = BUILT_IN.iter().map(parse).collect::<Result<_, _>>()?;
        let mut catalogue = Catalogue { built_in: Repository { origin: String::new(), entries }, added: BTreeMap::new() };
        for (name, origin) in stored.models(storage::REPOSITORIES)? {
            let mut entries = Vec::new();
            for (number, source) in stored.bytes(&storage::package(&name, "")) {
                entries.push(parse(&(&storage::package(&name, number), &String::from_utf8_lossy(source)))?);
            }
            catalogue.added.insert(name, Repository { origin, entries });
        }
        Ok(catalogue)
    }

    /// In order of precedence.
    fn all(&self) -> impl Iterator<Item = (&str, &Repository)> {
        self.added.iter().map(|(name, repository)| (name.as_str(), repository)).chain([(BUILT_IN_NAME, &self.built_in)])
    }

    /// The versions of each package, newest first, from the first repository that has the package.
    fn packages(&self) -> BTreeMap<&str, (&str, Vec<&Entry>)> {
        let mut packages = BTreeMap::new();
        for (repository, Repository { entries, .. }) in self.all() {
            for entry in entries {
                let (owner, versions) = packages.entry(entry.name.as_str()).or_insert((repository, Vec::<&Entry>::new()));
                if *owner == repository {
                    versions.push(entry);
                }
            }
        }
        for (_, versions) in packages.values_mut() {
            versions.sort_by(|a, b| b.version_order().cmp(&a.version_order()));
        }
        packages
    }

    /// The newest version of each package whose name, description or tags contain `query`.
    pub(crate) fn search(&self, query: &str) -> Vec<PackageView> {
        let query = query.to_lowercase();
        let views = self.packages().into_values().map(|(repository, versions)| view(versions[0], repository, &versions));
        let matches = |view: &PackageView| {
            [&view.name, &view.package.description]
                .into_iter()
                .chain(&view.package.tags)
                .any(|text| text.to_lowercase().contains(&query))
        };
        views.filter(matches).collect()
    }

    /// A package with its source.
    pub(crate) fn find(&self, name: &str, version: Option<&str>) -> Result<PackageView, ApiError> {
        let packages = self.packages();
        let Some((repository, versions)) = packages.get(name) else {
            return Err(ApiError::not_found(format!(
                "there is no package {name:.60?}{}",
                suggestion(name, packages.keys().copied())
            )));
        };
        let Some(entry) = versions.iter().find(|entry| version.is_none_or(|version| entry.package.version == version))
        else {
            let known = Vec::from_iter(versions.iter().map(|entry| entry.package.version.as_str())).join(", ");
            return Err(ApiError::not_found(format!("the package {name} has only the versions {known}")));
        };
        Ok(PackageView { source: Some(entry.source.clone()), ..view(entry, repository, versions) })
    }

    pub(crate) fn repositories(&self) -> Vec<RepositoryView> {
        let view = |(name, repository): (&str, &Repository)| RepositoryView {
            name: name.to_owned(),
            origin: repository.origin.clone(),
            packages: repository.entries.len(),
        };
        self.all().map(view).collect()
    }

    /// Adds or replaces a repository.
    pub(crate) fn put(
        &mut self,
        name: &str,
        request: RepositoryRequest,
        step: &mut Step,
    ) -> Result<RepositoryView, ApiError> {
        check_name("repository", name).map_err(ApiError::bad_request)?;
        if name == BUILT_IN_NAME {
            return Err(ApiError::bad_request("the built-in repository cannot be changed; use another name"));
        }
        if self.added.len() >= MAX_REPOSITORIES && !self.added.contains_key(name) {
            return Err(ApiError::new(409, format!("there are {MAX_REPOSITORIES} repositories already; remove one")));
        }
        let RepositoryRequest { origin, files } = request;
        let files = universe::expand(files).map_err(ApiError::bad_request)?;
        let bytes = origin.len() + files.values().map(String::len).sum::<usize>();
        if files.len() > MAX_FILES || bytes > MAX_BYTES {
            return Err(ApiError::new(413, format!("a repository has at most {MAX_FILES} files and 768 KiB; split it")));
        }
        step.check_capacity(bytes)?;
        let mut entries = Vec::<Entry>::new();
        for (file, source) in &files {
            let entry = Entry::parse(source).map_err(|why| ApiError::bad_request(format!("{file:.100}: {why}")))?;
            if entries.iter().any(|other| other.name == entry.name && other.package.version == entry.package.version) {
                return Err(ApiError::bad_request(format!("{file:.100}: another file has the same name and version")));
            }
            entries.push(entry);
        }

        self.delete(name, step);
        for (number, entry) in entries.iter().enumerate() {
            step.put_bytes(storage::package(name, number), entry.source.as_bytes(), Budget::AcceptedWork)?;
        }
        storage::put(step, storage::repository(name), &origin);
        let view = RepositoryView { name: name.to_owned(), origin: origin.clone(), packages: entries.len() };
        self.added.insert(name.to_owned(), Repository { origin, entries });
        Ok(view)
    }

    /// Returns whether the repository existed. Stacks that were installed from it keep their files.
    pub(crate) fn delete(&mut self, name: &str, step: &mut Step) -> bool {
        let Some(repository) = self.added.remove(name) else { return false };
        step.delete(storage::repository(name));
        for number in 0..repository.entries.len() {
            step.delete(storage::package(name, number));
        }
        true
    }
}

fn view(entry: &Entry, repository: &str, versions: &[&Entry]) -> PackageView {
    PackageView {
        name: entry.name.clone(),
        repository: repository.to_owned(),
        package: entry.package.clone(),
        versions: versions.iter().map(|entry| entry.package.version.clone()).collect(),
        options: entry.options.clone(),
        source: None,
        is_universe: entry.release.is_some(),
    }
}
