use std::{
    fs,
    io::{Read, Write},
    net::UdpSocket,
};

use hickory_server::proto::{
    op::{Edns, Message, MessageType, OpCode, Query, ResponseCode},
    rr::{Name, RecordType},
};
use mesos_conformance::{TIMEOUT, http, ports};
use serde_json::json;

use crate::chronos::{RESOURCES, testbed};

fn query(name: &str, kind: RecordType) -> Vec<u8> {
    Message::new(7, MessageType::Query, OpCode::Query)
        .add_query(Query::query(Name::from_ascii(name).unwrap(), kind))
        .to_vec()
        .unwrap()
}

pub(super) fn over_udp(port: u16, name: &str, kind: RecordType) -> Message {
    exchange_datagrams(port, &query(name, kind))
}

fn exchange_datagrams(port: u16, query: &[u8]) -> Message {
    let (socket, mut answer) = (UdpSocket::bind("127.0.0.1:0").unwrap(), [0; 512]);
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.send_to(query, ("127.0.0.1", port)).unwrap();
    let length = socket.recv(&mut answer).unwrap();
    Message::from_vec(&answer[..length]).unwrap()
}

fn over_tcp(port: u16, name: &str, kind: RecordType) -> Message {
    let (mut stream, query, mut length) =
        (http::connect(&format!("127.0.0.1:{port}"), TIMEOUT).unwrap(), query(name, kind), [0; 2]);
    stream.write_all(&[&(query.len() as u16).to_be_bytes()[..], &query].concat()).unwrap();
    stream.read_exact(&mut length).unwrap();
    let mut answer = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut answer).unwrap();
    Message::from_vec(&answer).unwrap()
}

pub(super) fn values(message: &Message) -> Vec<String> {
    message.answers.iter().map(|record| record.data.to_string()).collect()
}

#[test]
fn records_follow_tasks_and_other_domains_are_relayed() {
    let Some(testbed) = testbed() else { return };
    let (cluster, master) = testbed.local(1, &[RESOURCES, "--chronos", "--chronos_port=0"]);
    let [port, resolver, api] = [(); 3].map(|()| ports::free());
    let config = json!({"masters": [master], "port": port, "HTTPPort": api, "refreshSeconds": 3600, "resolvers": [format!("127.0.0.1:{resolver}")]});
    fs::write(testbed.path("config.json"), config.to_string()).unwrap();
    let mut server = testbed.start(&["dns", "--config=config.json"]);
    let mut upstream =
        testbed.start(&["dns", "--master", &master, "--domain=test", "--http_port=0", &format!("--port={resolver}")]);
    for (process, port, name) in [(&mut server, port, "leader.mesos."), (&mut upstream, resolver, "leader.test.")] {
        process.wait_for("dns at", TIMEOUT);
        process.wait_until("the zone is loaded", TIMEOUT, |_| !over_udp(port, name, RecordType::A).answers.is_empty());
    }
    for ask in [over_udp, over_tcp] {
        let leader = ask(port, "_Leader._tcp.MESOS.", RecordType::SRV);
        assert_eq!(values(&leader), [format!("0 1 {} leader.mesos.", master.split_once(':').unwrap().1)]);
        assert_eq!(leader.additionals[0].data.to_string(), "127.0.0.1");
        assert_eq!(values(&ask(port, "leader.test.", RecordType::A)), ["127.0.0.1"]);
    }
    let code = |port, name| over_udp(port, name, RecordType::AAAA).metadata.response_code;
    assert_eq!(code(resolver, "leader.mesos."), ResponseCode::Refused);
    assert_eq!([code(port, "leader.mesos."), code(port, "_tcp.mesos.")], [ResponseCode::NoError; 2]);
    assert_eq!(values(&over_udp(port, "mesos.", RecordType::NS)), ["ns1.mesos."]);

    let (mut newer, mut edns) = (Message::from_vec(&query("leader.mesos.", RecordType::A)).unwrap(), Edns::new());
    edns.set_version(1);
    newer.set_edns(edns);
    let refusal = exchange_datagrams(port, &newer.to_vec().unwrap());
    // BADSIG has the same number.
    assert_eq!(u16::from(refusal.metadata.response_code), u16::from(ResponseCode::BADVERS));
    assert!(refusal.answers.is_empty() && refusal.edns.unwrap().version() == 0);

    let info = json!({"user": "nobody", "name": "over-http", "hostname": "localhost"});
    let call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}}).to_string();
    let mut scheduler = http::connect(&master, TIMEOUT).unwrap();
    let head = "POST /api/v1/scheduler HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json";
    write!(scheduler, "{head}\r\nContent-Length: {}\r\n\r\n{call}", call.len()).unwrap();
    assert!(testbed.eventually(TIMEOUT, || values(&over_udp(port, "over-http.mesos.", RecordType::A)) == ["127.0.0.1"]));
    drop(scheduler);

    let task = "chronostaskmy-job.chronos.mesos.";
    fs::write(testbed.path("job.json"), r#"{"name": "my_job", "command": "sleep 600"}"#).unwrap();
    testbed.json(&["job", "add", "job.json", "--master", &master]).unwrap();
    assert!(testbed.eventually(TIMEOUT, || values(&over_udp(port, task, RecordType::A)) == ["127.0.0.1"]));
    for path in [&format!("hosts/{task}"), "services/_leader._tcp.mesos", "axfr", "enumerate", "config"] {
        assert!(
            http::get(&format!("127.0.0.1:{api}"), &format!("/v1/{path}"), TIMEOUT).unwrap().body.contains("127.0.0.1"),
            "{path}"
        );
    }
    testbed.json(&["job", "kill", "my_job", "--master", &master]).unwrap();
    assert!(testbed.eventually(TIMEOUT, || code(port, task) == ResponseCode::NXDomain));

    drop(cluster);
    server.wait_for("no event stream", TIMEOUT);
    assert_eq!(values(&over_udp(port, "slave.mesos.", RecordType::A)), ["127.0.0.1"]);
}
