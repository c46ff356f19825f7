//! Mail and webhooks, against servers on loopback.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::mpsc::{Receiver, channel},
    thread,
};

use mesos_conformance::TIMEOUT;
use serde_json::{Value, json};

use super::{Chronos, RESOURCES, read, testbed};

/// Drops the first connection, then serves three. Returns the address and what each received.
pub(crate) fn mock(serve: fn(&TcpStream) -> String) -> (String, Receiver<String>) {
    let (listener, (sender, received)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || listener.incoming().flatten().skip(1).take(3).try_for_each(|stream| sender.send(serve(&stream))));
    (address, received)
}

pub(crate) fn smtp(mut stream: &TcpStream) -> String {
    let (mut transcript, mut in_data) = (String::new(), false);
    stream.write_all(b"220 mock\r\n").unwrap();
    for line in BufReader::new(stream).lines().map_while(Result::ok) {
        let reply = match line.split(' ').next().unwrap() {
            "." => "250 queued\r\n",
            _ if in_data => "",
            "EHLO" => "250-mock\r\n250 AUTH PLAIN\r\n",
            "AUTH" => "235 ok\r\n",
            "DATA" => "354 go on\r\n",
            _ => "250 ok\r\n",
        };
        in_data = line == "DATA" || (in_data && line != ".");
        transcript += &(line + "\n");
        let _ = stream.write_all(reply.as_bytes());
    }
    transcript
}

fn http(mut stream: &TcpStream) -> String {
    let (mut reader, mut request) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut request).unwrap() > 2 {}
    let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap().parse().unwrap();
    reader.take(length).read_to_string(&mut request).unwrap();
    stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").unwrap();
    request
}

#[test]
fn owners_hear_once_of_failure_exhaustion_and_deletion() {
    let Some(testbed) = testbed() else { return };
    let (_cluster, master) = testbed.local(1, &[RESOURCES]);
    let ((mail, mails), (hook, posts), (chat, chats)) = (mock(smtp), mock(http), mock(http));
    let flags = format!(
        "--failure_retry 10 --cluster_name test --mail_server {mail} --mail_from chronos@example.com --mail_user a --mail_password b \
         --http_notification_url http://{hook}/ --http_notification_credentials a:b --slack_url http://{chat}/"
    );
    let chronos = Chronos::start(&testbed, &master, &flags.split(' ').collect::<Vec<_>>());
    let expect = |subject: &str| {
        let received = [&mails, &posts, &chats].map(|channel| channel.recv_timeout(TIMEOUT).unwrap());
        assert!(received.iter().all(|text| text.contains(&format!("[test] [Chronos] {subject}"))), "{received:#?}");
        received
    };

    let command = format!("echo $CHRONOS_JOB_RUN_ATTEMPT $MODE >> {}; exit 3", testbed.path("attempts").display());
    let variables = json!([{"name": "MODE", "value": "x"}, {"name": "CHRONOS_JOB_RUN_ATTEMPT", "value": "9"}]);
    chronos.add(json!({"name": "bad", "command": command, "owner": "ops@example.com", "environmentVariables": variables}));
    let [mail, post, _] = expect("job 'bad' failed!");
    assert_eq!(read(&testbed, "attempts"), "0 x\n1 x\n2 x\n");
    assert!(
        ["AUTH PLAIN AGEAYg==", "RCPT TO:<ops@example.com>", "status 3"].iter().all(|part| mail.contains(part)),
        "{mail}"
    );
    let (head, body) = post.split_once("\r\n\r\n").unwrap();
    let body: Value = serde_json::from_str(body).unwrap();
    assert!(head.contains("authorization: Basic YTpi"), "{head}");
    assert_eq!([&body["job"], &body["to"], &body["errorCount"]], ["bad", "ops@example.com", "1"]);

    chronos.add(
        json!({"name": "three", "schedule": "R3//PT1S", "catchUp": "all", "command": "true", "owner": "ops@example.com"}),
    );
    assert!(expect("job 'three' disabled")[1].contains(r#""successCount":"3""#));
    chronos.job(&["remove", "bad"]);
    expect("Your job 'bad' was deleted!");
}
