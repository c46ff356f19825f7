//! The choice of a source, collection, and the checks of requests. The agent's tests run the installer.

use std::{fs, os::unix::fs::symlink};

use libprocess::proxy::ProxySettings;
use proptest::prelude::*;
use tempfile::TempDir;

use super::{
    clients::{Transcript, proxy_properties},
    store::{Holder, INSTALLED},
    *,
};

struct Host {
    directory: TempDir,
    store: Store,
    consumer: Consumer,
}

impl Host {
    fn new() -> Host {
        let directory = tempfile::tempdir().unwrap();
        let [bin, record, volume] = ["bin", "record", "volume"].map(|name| directory.path().join(name));
        for path in [&bin, &record, &volume] {
            fs::create_dir(path).unwrap();
        }
        let role = Role::new("eng").unwrap();
        let consumer = Consumer { role, search_path: bin.display().to_string(), record, volumes: vec![volume] };
        Host { store: Store::new(directory.path()), directory, consumer }
    }

    fn add_own_program(&self) {
        symlink("/bin/sh", self.directory.path().join("bin/db")).unwrap();
    }

    fn install(&self) -> String {
        let key = self.store.choose(&request(), &self.consumer).unwrap().unwrap();
        fs::create_dir(self.store.directory(&key)).unwrap();
        fs::write(self.store.directory(&key).with_extension(INSTALLED), "").unwrap();
        self.store.hold(&self.consumer.volumes[0], Some(&key)).unwrap();
        key
    }
}

fn request() -> Request {
    Request { conda: vec!["db=1.2".into()], provides: vec!["db-server|db".into()], ..Request::default() }
}

fn pinned() -> Request {
    Request { provides: Vec::new(), ..request() }
}

#[test]
fn own_program_wins_unless_a_version_is_chosen() {
    let host = Host::new();
    host.add_own_program();
    assert_eq!(host.store.choose(&request(), &host.consumer).unwrap(), None);
    assert!(host.store.choose(&pinned(), &host.consumer).unwrap().is_some());
}

#[test]
fn damaged_program_is_refused_with_both_remedies() {
    let host = Host::new();
    let key = host.install();
    let directory = host.store.directory(&key);
    let [marker, list] = [INSTALLED, store::CHECKSUMS].map(|extension| directory.with_extension(extension));
    fs::write(directory.join("db"), "whole").unwrap();
    crate::integrity::record(&directory, &list, |_| true).unwrap();
    fs::write(directory.join("db"), "whale").unwrap();
    let error = host.store.verify(&key).unwrap_err().to_string();
    assert!([&directory.join("db"), &marker, &list].iter().all(|path| error.contains(path.to_str().unwrap())), "{error}");
    fs::remove_file(list).unwrap();
    host.store.verify(&key).unwrap();
    fs::remove_file(marker).unwrap();
    assert!(!host.store.is_installed(&key));
}

#[test]
fn volume_stays_with_the_installed_program() {
    let host = Host::new();
    let key = host.install();
    host.add_own_program();
    assert_eq!(host.store.choose(&request(), &host.consumer).unwrap(), Some(key));
}

#[test]
fn data_of_another_program_needs_a_chosen_version() {
    let host = Host::new();
    fs::write(host.consumer.volumes[0].join("table"), "").unwrap();
    let error = host.store.choose(&request(), &host.consumer).unwrap_err();
    assert!(error.to_string().contains("--set version="), "{error}");
    assert!(host.store.choose(&pinned(), &host.consumer).unwrap().is_some());
}

#[test]
fn roles_share_no_installation() {
    let store = Store::new(Path::new("/work"));
    let key = |role, request| store.key(&Role::new(role).unwrap(), &request);
    assert_eq!(key("eng", request()), key("eng", pinned()));
    assert_ne!(key("eng", request()), key("ops", request()));
}

#[test]
fn program_is_collected_after_its_last_holder_and_the_delay() {
    let host = Host::new();
    let key = host.install();
    let survives = |delay| {
        host.store.collect(delay).unwrap();
        host.store.directory(&key).exists()
    };
    fs::remove_dir(&host.consumer.record).unwrap();
    assert!(survives(Duration::ZERO));
    release(host.directory.path(), &host.consumer.volumes[0]).unwrap();
    assert!(survives(Duration::MAX));
    assert!(!survives(Duration::ZERO));
}

#[test]
fn interrupted_installation_is_collected_with_its_container() {
    let host = Host::new();
    let directory = host.store.directory(&host.store.choose(&request(), &host.consumer).unwrap().unwrap());
    fs::create_dir(&directory).unwrap();
    host.store.collect(Duration::ZERO).unwrap();
    assert!(directory.exists());
    fs::remove_dir(&host.consumer.record).unwrap();
    host.store.collect(Duration::MAX).unwrap();
    assert!(!directory.exists());
}

#[test]
fn version_1_opens_whole_and_newer_is_refused() {
    let stored = include_str!("../../fixtures/program-holder-1.json").trim();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, stored).unwrap();
    assert_eq!(serde_json::to_string(&Holder::read(file.path()).unwrap()).unwrap(), stored);
    fs::write(&file, stored.replace(":1,", ":2,")).unwrap();
    assert!(Holder::read(file.path()).unwrap_err().to_string().contains("newer release"));
}

#[test]
fn requests_name_only_packages() {
    for entry in ["other::db", "https://example.org/db", "--file=x", "db 1", "db[channel=x]", "db-1-0.conda", "./db", "db="]
    {
        assert!(Request { conda: vec![entry.into()], ..request() }.validate().is_err(), "{entry}");
    }
    for entry in ["a:b", "a:b:${env.HOME}", "a:b:[1,2)", "a:b:1</version>", "a:..:1"] {
        assert!(Request { maven: vec![entry.into()], ..request() }.validate().is_err(), "{entry}");
    }
}

#[test]
fn errors_hide_the_address_of_a_mirror() {
    let mut transcript = Transcript::default();
    assert_eq!(transcript.read("  Total download: 9MB").unwrap(), "downloading 9MB");
    transcript.read("[ERROR] a:b:1 is not in (https://me:secret@example.org/m2)");
    transcript.read("[ERROR] Re-run Maven");
    assert_eq!(transcript.cause(), "a:b:1 is not in URL");
}

#[test]
fn proxy_variables_become_properties() {
    let variables = BTreeMap::from([("https_proxy", ""), ("HTTPS_PROXY", r"CORP\ann:a@proxy:3128"), ("no_proxy", "a, .b")]);
    let settings = ProxySettings::from_variables(|name| variables.get(name).map(ToString::to_string));
    let properties = proxy_properties(&settings).unwrap().join(" ");
    assert!(properties.starts_with("-Dhttps.proxyHost=proxy -Dhttps.proxyPort=3128 -Dhttp.nonProxyHosts=a|*.a|b|*.b "));
    assert_eq!(proxy_properties(&ProxySettings::from_variables(|_| None)), Ok(Vec::new()));
    assert!(proxy_properties(&ProxySettings::from_variables(|_| Some("proxy:port".to_owned()))).is_err());
}

proptest! {
    #[test]
    fn one_foreign_character_invalidates_an_entry(
        mut conda in "[a-z][a-z0-9_-]{0,9}(=[0-9]{1,2}(\\.[0-9]{1,2}){0,2})?",
        mut maven in "[a-z]{1,5}(:[a-z0-9][a-z0-9_-]{0,5}){2,4}",
        foreign in "[^A-Za-z0-9._*+=:-]",
        position: usize,
    ) {
        let is_valid = |member: &str, entry: &str| Request::parse(&serde_json::json!({ member: [entry] }).to_string()).is_ok();
        for (member, entry) in [("conda", &mut conda), ("maven", &mut maven)] {
            prop_assert!(is_valid(member, entry));
            entry.insert_str(position % (entry.len() + 1), &foreign);
            prop_assert!(!is_valid(member, entry));
        }
    }
}
