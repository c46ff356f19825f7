//! The two protocols, and malformed requests.

use proptest::{collection::vec, prelude::*, sample::Index};

use super::*;

const PROTOCOLS: [Protocol; 2] = [Protocol::Binary, Protocol::Json];

fn rich_config() -> TaskConfig {
    let mut config = service("web");
    config.resources.insert(Resource::NamedPort("http".into()));
    config.task_links.insert("http".into(), "http://%host%:%port:http%".into());
    config.constraints = constraint("host", TaskConstraint::Limit(LimitConstraint { limit: 2 }));
    config.sla_policy = Some(SlaPolicy::Percentage(PercentageSlaPolicy { percentage: Double(50.0), duration_secs: 1 }));
    config
}

fn samples(protocol: Protocol) -> Vec<Vec<u8>> {
    let strategy = VariableBatchStrategy { group_sizes: vec![1, 2], autopause_after_batch: false };
    let settings = JobUpdateSettings {
        update_strategy: Some(JobUpdateStrategy::VariableBatch(strategy)),
        update_only_these_instances: ranges([0, 1, 2]),
        ..JobUpdateSettings::default()
    };
    let update =
        JobUpdateRequest { task_config: Arc::new(rich_config()), instance_count: 3, settings, ..Default::default() };
    let cron = JobConfiguration { cron_schedule: Some("*/2 1-3 * * *".into()), ..job(ad_hoc("report"), 2) };
    let hosts = Hosts { host_names: ["a".to_owned()].into() };
    let policy = SlaPolicy::Count(CountSlaPolicy { count: 1, duration_secs: 5 });
    vec![
        encode(protocol, "createJob", [field(1, job(rich_config(), 2))]),
        encode(protocol, "scheduleCronJob", [field(1, cron)]),
        encode(protocol, "startJobUpdate", [field(1, update)]),
        encode(protocol, "getTasksStatus", [field(1, TaskQuery { job_keys: [key("web")].into(), ..TaskQuery::default() })]),
        encode(protocol, "killTasks", [field(4, key("web")), field(5, BTreeSet::from([0u32]))]),
        encode(protocol, "addInstances", [field(3, InstanceKey { job_key: key("web"), instance_id: 0 }), field(4, 2u32)]),
        encode(protocol, "slaDrainHosts", [field(1, hosts), field(2, policy), field(3, 60u64)]),
    ]
}

#[test]
fn json_has_the_form_of_the_specification() {
    let response = Rig::new().post(Protocol::Json, br#"[1,"getTierConfigs",1,7,{}]"#.into());
    let text = String::from_utf8(response.body).unwrap();
    assert!(text.starts_with(r#"[1,"getTierConfigs",2,7,{"0":{"rec":{"1":{"i32":1},"3":{"rec":{"27":{"rec":{"1":{"str""#));
    assert!(text.contains(r#"{"map":["str","str",2,{"preemptible":"true","revocable":"false"}]}"#), "{text}");
    assert!(text.ends_with(r#""6":{"lst":["rec",0]}}}}]"#), "{text}");
}

#[test]
fn unknown_call_is_an_exception() {
    let response = Rig::new().post(Protocol::Json, br#"[1,"rewriteConfigs",1,7,{}]"#.into());
    let expected = r#"[1,"rewriteConfigs",3,7,{"1":{"str":"there is no call rewriteConfigs"},"2":{"i32":1}}]"#;
    assert_eq!(String::from_utf8(response.body).unwrap(), expected);
}

#[test]
fn invalid_arguments_name_the_field() {
    for (arguments, expected) in [
        (r#"{"1":{"rec":{"99":{"i32":1}}}}"#, "field 99 of TaskQuery is not supported"),
        (r#"{"1":{"rec":{"14":{"i32":1}}}}"#, "query: role: expected string, found i32"),
        (r#"{"1":{"rec":{"13":{"i32":-1}}}}"#, "limit: must not be negative"),
        (r#"{"1":{"rec":{"5":{"set":["i32",1,77]}}}}"#, "77 is not a ScheduleStatus"),
        (r#"{"1":{"rec":{"7":{"set":["i32",2000000000,1]}}}}"#, "expected 2000000000 elements, found 1"),
    ] {
        let reply = Rig::new().send(Protocol::Json, format!(r#"[1,"getTasksStatus",1,7,{arguments}]"#).into());
        assert_eq!(reply.response_code, ResponseCode::InvalidRequest);
        assert!(reply.details[0].message.contains(expected), "{reply:?}");
    }
}

#[test]
fn oversized_and_deep_requests_are_refused() {
    let mut rig = Rig::new();
    assert_eq!(rig.post(Protocol::Json, vec![b' '; (1 << 20) + 1]).status, 413);
    assert_eq!(rig.post(Protocol::Json, vec![b'['; 100_000]).status, 400);
    // A name that claims to have 2 GiB.
    assert_eq!(rig.post(Protocol::Binary, vec![0x7f, 0xff, 0xff, 0xff]).status, 400);

    let mut nested = encode(Protocol::Binary, "getTasksStatus", []);
    nested.pop();
    nested.extend([12, 0, 1].repeat(100_000));
    assert_eq!(rig.send(Protocol::Binary, nested).response_code, ResponseCode::InvalidRequest);
    let query = TaskQuery { instance_ids: (0..10_001).collect(), ..TaskQuery::default() };
    assert_refused(rig.call("getTasksStatus", [field(1, query)]), "at most 10000 elements");
}

#[test]
fn oversized_response_is_refused() {
    let mut rig = Rig::new();
    rig.create(TaskConfig { executor_config: thermos(&"x".repeat(50_000)), ..service("web") }, 1000).unwrap();
    assert_refused(rig.call("getTasksStatus", [field(1, TaskQuery::default())]), "larger than 32 MiB");
    rig.call("getTasksWithoutConfigs", [field(1, TaskQuery::default())]).unwrap();
}

proptest! {
    #[test]
    fn values_survive_both_protocols(text: String, priority: i32, eighths: i32, links: Vec<(String, String)>) {
        let mut config = TaskConfig { contact_email: Some(text), priority, ..rich_config() };
        config.resources.insert(Resource::NumCpus(Double(f64::from(eighths) / 8.0)));
        config.task_links.extend(links);
        for protocol in PROTOCOLS {
            let message = protocol.encode(&TMessageIdentifier::new("x", TMessageType::Call, 1), &config).unwrap();
            let mut input = protocol.reader(&message).unwrap();
            input.read_message_begin().unwrap();
            prop_assert_eq!(&TaskConfig::read(&mut *input).unwrap(), &config);
        }
    }

    /// Whatever is accepted must also be placed, stored and loaded.
    #[test]
    fn mutated_requests_do_no_harm(requests in vec((any::<(Index, Index)>(), vec(any::<(Index, u8, u8)>(), 0..3)), 1..8)) {
        let mut rig = Rig::new();
        for ((protocol, sample), mutations) in requests {
            let protocol = *protocol.get(&PROTOCOLS);
            let mut body = sample.get(&samples(protocol)).clone();
            for (at, kind, byte) in mutations {
                let at = at.index(body.len());
                match kind % 8 {
                    0 => body.truncate(at + 1),
                    1 => body.insert(at, byte),
                    2 | 3 => body[at] = byte,
                    4 | 5 => body[at] = b'0' + byte % 10,
                    _ => body[at] ^= 1 << (byte % 8),
                }
            }
            prop_assert!(matches!(rig.post(protocol, body).status, 200 | 400));
            rig.settle("a");
            rig.harness.advance(mins(31));
        }
        rig.harness.fail_over();
    }
}
