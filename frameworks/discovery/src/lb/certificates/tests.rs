use std::{fs, os::unix::fs::PermissionsExt};

use libprocess::time::{hours, secs};
use mesos_access::balancers::Values;
use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};

use super::{
    authority::retry_after,
    directory::Directory,
    keeper::{domain_status, file_statuses},
    records::{Attempt, Attempts, Certificate, Names, Shared, next_order},
    validity::Validity,
    *,
};

const DAY: u64 = 24 * 3600;

fn domain(name: &str) -> Domain {
    name.parse().unwrap()
}

fn names() -> Names {
    Names::new(&"https://ca.test/dir".parse().unwrap())
}

/// It is valid from one day after the Unix epoch to another.
fn certificate(first_day: u64, last_day: u64) -> Certificate {
    let (key, mut parameters) = (KeyPair::generate().unwrap(), CertificateParams::default());
    parameters.not_before = date_time_ymd(1970, 1, 1) + secs(first_day * DAY);
    parameters.not_after = date_time_ymd(1970, 1, 1) + secs(last_day * DAY);
    Certificate::from_pem(parameters.self_signed(&key).unwrap().pem() + &key.serialize_pem()).unwrap()
}

#[test]
fn domains_are_full_host_names() {
    assert_eq!(domain(" Shop.Example.COM").to_string(), "shop.example.com");
    assert_eq!("*.shop.test".parse::<Domain>(), Err(InvalidDomain::Wildcard));
    for text in ["", "shop", "account", "10.0.0.1", "shop.test:443", "shop..test", "-a.test", "shop.test.", "bücher.test"] {
        assert_eq!(text.parse::<Domain>(), Err(InvalidDomain::Malformed), "{text}");
    }
    assert!(parse_directory("http://ca.test/dir").unwrap_err().contains("needs HTTPS"));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn domain_is_safe_as_a_word_a_file_and_a_secret(
        parts in vec(select(vec!["a.", "a.", "B", "test", "test", "-", ".", "/", "'", "\n", "é", "7"]), 0..5),
        copies in 0..120usize,
    ) {
        if let Ok(parsed) = ("a.".repeat(copies) + &parts.concat()).parse::<Domain>() {
            prop_assert!(parsed.0.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || ".-".contains(c)));
            prop_assert!(!parsed.0.starts_with(['.', '-']) && names().certificate(&parsed) != names().account());
            prop_assert_eq!(parsed.0.parse(), Ok(parsed));
        }
    }

    #[test]
    fn retry_after_is_a_delay_or_a_date(now in 0..1u64 << 32, delay in 0..1u64 << 24, noise in vec(any::<char>(), 0..8)) {
        let date = httpdate::fmt_http_date(std::time::UNIX_EPOCH + secs(now + delay));
        prop_assert_eq!(retry_after(&date, secs(now)), Some(secs(delay)));
        prop_assert_eq!(retry_after(&date, secs(now + delay + 1)), Some(secs(0)));
        prop_assert_eq!(retry_after(&delay.to_string(), secs(now)), Some(secs(delay)));
        prop_assert_eq!(retry_after(&format!("x{}", String::from_iter(noise)), secs(now)), None);
    }
}

#[test]
fn failures_back_off_within_the_authoritys_limits() {
    let (mut attempt, mut starts) = (Attempt::default(), Vec::new());
    for _ in 0..7 {
        let now = attempt.next;
        starts.push(now);
        attempt.begin(now);
        attempt.fail(&Error::NoChallenge, None, now);
    }
    assert_eq!(starts, [0, 30, 150, 630, 2550, 6150, 9750]);
    attempt.fail(&Error::NoChallenge, Some(hours(5)), 0);
    assert_eq!(attempt.next, 5 * 3600);
    attempt.fail(&Error::NoChallenge, Some(secs(u64::MAX)), 0);
    assert_eq!(attempt.next, 7 * DAY);
}

#[test]
fn failing_domain_holds_up_no_other() {
    let domains = ["bad.test", "good.test"].map(domain);
    let (mut shared, mut attempts) = (Shared::default(), Attempts::new());
    let next = |shared: &Shared, attempts: &Attempts, now| next_order(&domains, &names(), shared, attempts, now).cloned();
    assert_eq!(next(&shared, &attempts, 0), Some(domain("bad.test")));
    // Its balancer dies, and records no failure.
    attempts.entry(names().attempt(&domains[0])).or_default().begin(0);
    assert_eq!(next(&shared, &attempts, 60), Some(domain("good.test")));
    shared.certificates.insert(domain("good.test"), certificate(0, 90));
    assert_eq!(next(&shared, &attempts, 29), None);
    assert_eq!(next(&shared, &attempts, 30), Some(domain("bad.test")));

    shared.certificates.insert(domain("bad.test"), certificate(1, 91));
    assert_eq!(next(&shared, &attempts, 60 * DAY - 1), None);
    assert_eq!(next(&shared, &attempts, 60 * DAY), Some(domain("good.test")));
}

#[test]
fn records_of_version_1_open() {
    let fixture: serde_json::Value = serde_json::from_str(include_str!("../../../fixtures/acme-1.json")).unwrap();
    let decode = |secrets: &str| {
        let values = Values { values: serde_json::from_str(secrets).unwrap(), others: Vec::new() };
        Shared::decode(values, &names(), &[domain("shop.test")])
    };
    let shared = decode(&fixture["secrets"].to_string()).unwrap();
    assert_eq!(shared.account.unwrap().thumbprint, "thumb-print_1");
    let stored = &shared.certificates[&domain("shop.test")];
    assert!(
        stored.validity.starts < stored.validity.expires && Certificate::decode(&stored.encode()).as_ref() == Some(stored)
    );
    let attempt: Attempt = serde_json::from_value(fixture["state"][names().attempt(&domain("shop.test"))].clone()).unwrap();
    assert_eq!(attempt, Attempt { orders: 2, next: 1_790_000_000, failure: Some("no DNS record".to_owned()) });

    for (good, bad) in [("thumb-print_1", "a' if TRUE"), (r#"format\":1"#, r#"format\":2"#)] {
        assert!(matches!(decode(&fixture["secrets"].to_string().replace(good, bad)), Err(Error::UnreadableSecret(_))));
    }
}

#[test]
fn restored_masters_do_not_replace_a_better_certificate() {
    let root = tempfile::tempdir().unwrap();
    let (directory, shop) = (Directory::beside(&root.path().join("haproxy.cfg")), domain("shop.test"));
    directory.prepare(&[]).unwrap();
    assert!(!directory.has_files());
    let installs = |shared: &Certificate, day: u64| {
        directory.install(&shop, shared, day * DAY).unwrap();
        directory.read(&shop).as_ref() == Some(shared)
    };
    let (old, renewed) = (certificate(0, 90), certificate(60, 150));
    assert!(installs(&old, 70) && installs(&renewed, 70));
    assert!(!installs(&old, 70));
    // That of another authority may last less long.
    assert!(installs(&certificate(70, 76), 70));
    assert_eq!(fs::metadata(directory.path().join("shop.test.pem")).unwrap().permissions().mode() & 0o077, 0);
}

#[test]
fn start_removes_other_domains_and_damaged_files() {
    let root = tempfile::tempdir().unwrap();
    let directory = Directory::beside(&root.path().join("haproxy.cfg"));
    let domains = ["kept.test", "damaged.test", "removed.test"].map(domain);
    directory.prepare(&domains).unwrap();
    for domain in &domains {
        directory.install(domain, &certificate(0, 90), 0).unwrap();
    }
    fs::write(directory.path().join("damaged.test.pem"), "-----BEGIN").unwrap();
    directory.prepare(&domains[..2]).unwrap();
    let left = Vec::from_iter(fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().file_name()));
    assert_eq!(left, ["kept.test.pem"]);
}

#[test]
fn only_a_missing_or_due_certificate_has_a_problem() {
    let validity = Some(Validity { starts: 0, expires: 90 * DAY });
    let problem = |validity, failure: Option<&str>, day: u64| {
        domain_status("shop.test".to_owned(), validity, failure.map(str::to_owned), day * DAY).problem.unwrap_or_default()
    };
    assert_eq!(problem(None, None, 0), "");
    assert_eq!(problem(None, Some("cause"), 0), "it has no certificate: cause");
    assert_eq!(problem(validity, Some("cause"), 59), "");
    assert!(problem(validity, Some("cause"), 60).ends_with("expires at 1970-04-01T00:00:00Z, and cannot be renewed: cause"));
    assert_eq!(problem(validity, None, 75), "");
    assert!(problem(validity, None, 76).contains("has not been renewed"));
    assert!(problem(validity, None, 90).contains("expired at"));
}

#[test]
fn operators_file_is_reported_before_it_expires() {
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("own.pem"), certificate(0, 365).pem).unwrap();
    fs::write(root.path().join("own.pem.key"), "a key").unwrap();
    for path in [root.path().to_owned(), root.path().join("own.pem")] {
        let problems = |day: u64| Vec::from_iter(file_statuses(&path, day * DAY).iter().map(|one| one.problem.is_some()));
        assert_eq!([problems(350), problems(351)], [[false], [true]]);
    }
}
