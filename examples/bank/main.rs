//! Without arguments, this program is one instance of the service. With arguments, it is a client.

mod account;
mod client;
#[cfg(test)]
mod tests;

fn main() -> std::process::ExitCode {
    if std::env::args().len() > 1 { client::main() } else { mesos_keyed::main(account::start) }
}
