//! Sends mail through an SMTP server.

#[cfg(test)]
mod tests;

use std::net::IpAddr;

use lettre::{
    Address, Message,
    message::{Mailbox, header::ContentType},
    transport::smtp::{
        authentication::{Credentials, DEFAULT_MECHANISMS},
        client::{SmtpConnection, TlsParameters},
        extension::ClientId,
    },
};
use reqwest::Url;

use super::{Failure, TIMEOUT};

/// An SMTP client, made by [`MailFlags::mailer`](super::MailFlags::mailer).
pub struct Mailer {
    host: String,
    port: u16,
    from: Mailbox,
    login: Option<Credentials>,
    /// The argument of `EHLO`.
    greeting: ClientId,
    encryption: Encryption,
    tls: TlsParameters,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encryption {
    /// TLS from the first byte.
    Implicit,
    /// STARTTLS, with a trusted certificate.
    Required,
    /// STARTTLS if it works, with any certificate (RFC 7435).
    Opportunistic,
}

impl Mailer {
    /// `hostname` replaces the name of this host in the greeting.
    pub(super) fn new(
        server: &str,
        from: Mailbox,
        login: Option<Credentials>,
        wanted: Encryption,
        hostname: Option<&str>,
    ) -> Result<Mailer, Failure> {
        let (host, port) = host_and_port(server)?;
        let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        // Nothing crosses the network to a local relay, and its certificate is never one for loopback.
        let encryption = if is_local && wanted == Encryption::Required { Encryption::Opportunistic } else { wanted };
        let default_port = if encryption == Encryption::Implicit { 465 } else { 25 };
        let accepts_any = encryption == Encryption::Opportunistic;
        let tls = TlsParameters::builder(host.clone())
            .dangerous_accept_invalid_certs(accepts_any)
            .dangerous_accept_invalid_hostnames(accepts_any)
            .build()?;
        let port = port.unwrap_or(default_port);
        Ok(Mailer { host, port, from, login, greeting: greeting(hostname), encryption, tls })
    }

    /// Sends plain text. It blocks until the server has replied, so call it in a [`Delivery`](super::Delivery).
    pub fn send(&self, to: &str, subject: String, text: String) -> Result<(), Failure> {
        let headers = Message::builder().from(self.from.clone()).to(to.parse()?).subject(subject).message_id(None);
        let mail = headers.header(ContentType::TEXT_PLAIN).body(text)?;
        let mut connection = self.connect()?;
        if let Some(login) = &self.login {
            connection.auth(DEFAULT_MECHANISMS, login)?;
        }
        connection.send(mail.envelope(), &mail.formatted())?;
        // Sends QUIT. The mail has been accepted, so an error no longer matters.
        connection.abort();
        Ok(())
    }

    fn connect(&self) -> Result<SmtpConnection, Failure> {
        let open = |tls| SmtpConnection::connect((self.host.as_str(), self.port), Some(TIMEOUT), &self.greeting, tls, None);
        let mut connection = open((self.encryption == Encryption::Implicit).then_some(&self.tls))?;
        match self.encryption {
            Encryption::Required => connection.starttls(&self.tls, &self.greeting).map_err(|error| {
                format!(
                    "{} has no STARTTLS with a trusted certificate ({error}); add its authority to this host's, or set \
                     --mail_insecure for a relay without a password",
                    self.host
                )
            })?,
            Encryption::Opportunistic if connection.can_starttls() => {
                if let Err(error) = connection.starttls(&self.tls, &self.greeting) {
                    tracing::warn!(%error, server = self.host, "STARTTLS failed; sending the mail without encryption");
                    drop(connection);
                    return Ok(open(None)?);
                }
            }
            _ => {}
        }
        Ok(connection)
    }
}

pub(super) fn host_and_port(server: &str) -> Result<(String, Option<u16>), Failure> {
    let url = Url::parse(&format!("smtp://{server}"))?;
    match url.host_str() {
        Some(host) if url.path().is_empty() => Ok((host.trim_matches(['[', ']']).to_owned(), url.port())),
        _ => Err("expected HOST:PORT".into()),
    }
}

fn greeting(hostname: Option<&str>) -> ClientId {
    let name = hostname.map(String::from).or_else(|| nix::unistd::gethostname().ok()?.into_string().ok());
    let Some(name) = name.filter(|name| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic())) else {
        return ClientId::default();
    };
    match name.parse() {
        Ok(IpAddr::V4(address)) => ClientId::Ipv4(address),
        Ok(IpAddr::V6(address)) => ClientId::Ipv6(address),
        Err(_) => ClientId::Domain(name),
    }
}

/// The mailboxes in one owner. An owner is free text, so unless it is one mailbox, the addresses are picked from its words.
pub fn recipients(owner: &str) -> Vec<String> {
    if owner.parse::<Mailbox>().is_ok() {
        return vec![owner.to_owned()];
    }
    let words = owner.split(|c: char| c.is_whitespace() || "<>()\":,;".contains(c));
    let found: Vec<String> = words.filter(|word| word.parse::<Address>().is_ok()).map(String::from).collect();
    if found.is_empty() {
        tracing::warn!(owner, "not sending mail to an owner without a valid address");
    }
    found
}
