//! A bank whose accounts book each number once. Keyed fixtures of releases 0.4.0 and 0.6.0 hold its events and reminders.
//!
//! Without arguments, this program is one instance of the service. With arguments, it is a client.

mod account;
mod client;

fn main() -> std::process::ExitCode {
    if std::env::args().len() > 1 { client::main() } else { mesos_keyed::main(account::start) }
}
