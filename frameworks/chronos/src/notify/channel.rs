//! Mail, webhooks and chat messages.

use clap::Args;
use mesos_framework::notify::{self, Failure, MailFlags, Mailer, TIMEOUT};
use mesos_http_client::Proxy;
use reqwest::{Url, redirect::Policy};
use serde_json::{Value, json};

use super::Notification;

#[derive(Args, Clone, Debug)]
pub(crate) struct NotifyFlags {
    /// Name of the cluster, put before the subject of notifications.
    #[arg(long = "cluster_name", value_name = "NAME")]
    cluster_name: Option<String>,
    #[command(flatten)]
    mail: MailFlags,
    /// Webhook that receives each notification as JSON.
    #[arg(long = "http_notification_url", value_name = "URL", value_parser = http_url)]
    http_notification_url: Option<Url>,
    /// Basic authentication for the webhook.
    #[arg(long = "http_notification_credentials", value_name = "USER:PASSWORD")]
    http_notification_credentials: Option<String>,
    /// Incoming webhook of a Slack channel.
    #[arg(long = "slack_url", value_name = "URL", value_parser = http_url)]
    slack_url: Option<Url>,
    /// Incoming webhook of a Mattermost channel.
    #[arg(long = "mattermost_url", value_name = "URL", value_parser = http_url)]
    mattermost_url: Option<Url>,
}

fn http_url(text: &str) -> Result<Url, &'static str> {
    Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https")).ok_or("expected an http:// or https:// URL")
}

pub(crate) enum Channel {
    Mail(Box<Mailer>),
    Webhook { url: Url, credentials: Option<String> },
    Chat(Url),
}

impl NotifyFlags {
    pub(super) fn subject_prefix(&self) -> String {
        self.cluster_name.as_ref().map_or("[Chronos] ".to_owned(), |cluster| format!("[{cluster}] [Chronos] "))
    }

    /// The configured channels, with the names of their actors.
    pub(crate) fn channels(&self, hostname: Option<&str>) -> Result<Vec<(&'static str, Channel)>, String> {
        let mut channels = Vec::new();
        channels.extend(self.mail.mailer(hostname)?.map(|mailer| ("mail", Channel::Mail(Box::new(mailer)))));
        let credentials = self.http_notification_credentials.clone();
        channels.extend(self.http_notification_url.clone().map(|url| ("webhook", Channel::Webhook { url, credentials })));
        channels.extend(self.slack_url.clone().map(|url| ("slack", Channel::Chat(url))));
        channels.extend(self.mattermost_url.clone().map(|url| ("mattermost", Channel::Chat(url))));
        Ok(channels)
    }
}

impl Channel {
    /// Mail and webhooks get one message per owner. An owner need not be a mail address.
    pub(super) fn recipients(&self, Notification { owners, .. }: &Notification) -> Vec<String> {
        match self {
            Channel::Mail(_) => owners.iter().flat_map(|owner| notify::recipients(owner)).collect(),
            Channel::Webhook { .. } if !owners.is_empty() => owners.clone(),
            _ => vec![String::new()],
        }
    }

    /// Blocks until the server has answered.
    pub(super) fn deliver(&self, notification: Notification, to: String) -> Result<(), Failure> {
        let Notification { subject, message, mut fields, .. } = notification;
        match self {
            Channel::Mail(mailer) => mailer.send(&to, subject, message),
            Channel::Webhook { url, credentials } => {
                fields.extend([("subject", subject), ("message", message), ("to", to)]);
                post(url, credentials.as_deref(), &json!(fields))
            }
            Channel::Chat(url) => {
                let text = format!("{subject}: {message}").replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                post(url, None, &json!({ "text": text }))
            }
        }
    }
}

fn post(url: &Url, credentials: Option<&str>, body: &Value) -> Result<(), Failure> {
    mesos_http_client::check_proxy(url)?;
    let client =
        mesos_http_client::blocking_builder(Proxy::FromEnvironment).timeout(TIMEOUT).redirect(Policy::none()).build()?;
    let mut request = client.post(url.clone()).json(body);
    if let Some(credentials) = credentials {
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        request = request.basic_auth(user, Some(password));
    }
    // A webhook's URL is a secret.
    let status = request.send().map_err(|error| libprocess::Exit::from(error.without_url()).to_string())?.status();
    if status.is_success() { Ok(()) } else { Err(format!("the server answered {status}").into()) }
}
