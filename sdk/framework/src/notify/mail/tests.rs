use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    sync::Arc,
    thread,
};

use rustls::{ServerConfig, ServerConnection, StreamOwned, pki_types::PrivatePkcs8KeyDer};

use super::*;
use crate::notify::MailFlags;

#[derive(Clone, Copy, PartialEq)]
enum Relay {
    Plain,
    SelfSigned,
    BrokenTls,
}

/// Answers commands and records them. Returns whether the client sent STARTTLS.
fn converse(stream: &mut (impl Read + Write), offers_tls: bool, commands: &mut Vec<String>) -> bool {
    let (mut reader, mut in_data) = (BufReader::new(stream), false);
    loop {
        let mut line = String::new();
        if reader.read_line(&mut line).unwrap_or(0) == 0 {
            return false;
        }
        let verb = line.split_whitespace().next().unwrap_or_default();
        let reply = match verb {
            "." => "250 queued\r\n",
            _ if in_data => continue,
            "EHLO" if offers_tls => "250-relay\r\n250-AUTH PLAIN\r\n250 STARTTLS\r\n",
            "EHLO" => "250-relay\r\n250 AUTH PLAIN\r\n",
            "STARTTLS" => "220 ready\r\n",
            "DATA" => "354 go on\r\n",
            _ => "250 ok\r\n",
        };
        in_data = verb == "DATA";
        commands.push(if verb == "EHLO" { line.trim().to_owned() } else { verb.to_owned() });
        let _ = reader.get_mut().write_all(reply.as_bytes()).and_then(|()| reader.get_mut().flush());
        if verb == "STARTTLS" {
            return true;
        }
    }
}

/// Sends one mail. Returns whether that succeeded, and the commands that the relay received.
fn send(relay: Relay, flags: &str) -> (bool, String) {
    let provider = libprocess::keys::crypto_provider();
    let _ = provider.clone().install_default();
    let signed = rcgen::generate_simple_self_signed(["other.test".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(signed.signing_key.serialize_der());
    let builder = ServerConfig::builder_with_provider(provider.into()).with_safe_default_protocol_versions().unwrap();
    let tls = builder.with_no_client_auth().with_single_cert(vec![signed.cert.der().clone()], key.into());
    let tls = Arc::new(tls.unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let connections = if relay == Relay::BrokenTls { 2 } else { 1 };
    let server = thread::spawn(move || {
        let mut commands = Vec::new();
        for mut stream in listener.incoming().flatten().take(connections) {
            stream.write_all(b"220 relay\r\n").unwrap();
            if converse(&mut stream, relay != Relay::Plain, &mut commands) && relay == Relay::SelfSigned {
                converse(&mut StreamOwned::new(ServerConnection::new(tls.clone()).unwrap(), stream), false, &mut commands);
            }
        }
        commands.join(", ")
    });

    // TLS is required only off loopback, so the mailer is made for another host and then pointed at the relay.
    let line = format!("--mail_server relay.test --mail_from chronos@example.org {flags}");
    let flags: MailFlags = mesos_protocol::flags::read(line.trim_end()).unwrap();
    let mailer = flags.mailer(Some("me.test")).unwrap().unwrap();
    let mailer = Mailer { host: "127.0.0.1".into(), port, ..mailer };
    let sent = mailer.send(r#""Doe, Jo" <jo@example.org>"#, "subject".into(), "text".into());
    (sent.is_ok(), server.join().unwrap())
}

#[test]
fn insecure_mail_uses_starttls_when_it_is_offered() {
    let mail = "EHLO me.test, MAIL, RCPT, DATA, ., QUIT";
    assert_eq!(send(Relay::Plain, "--mail_insecure"), (true, mail.to_owned()));
    for relay in [Relay::SelfSigned, Relay::BrokenTls] {
        assert_eq!(send(relay, "--mail_insecure"), (true, format!("EHLO me.test, STARTTLS, {mail}")));
    }
}

#[test]
fn mail_needs_a_trusted_certificate() {
    for flags in ["", "--mail_user user --mail_password password"] {
        assert_eq!(send(Relay::Plain, flags), (false, "EHLO me.test".to_owned()));
        assert_eq!(send(Relay::SelfSigned, flags), (false, "EHLO me.test, STARTTLS".to_owned()));
    }
}

#[test]
fn the_greeting_names_this_host() {
    assert_eq!(greeting(None).to_string(), nix::unistd::gethostname().unwrap().to_string_lossy());
    assert_eq!(greeting(Some("192.0.2.1")).to_string(), "[192.0.2.1]");
}
