//! Without arguments, this program is one copy of the service. With `NAME [TIMES]`, it is a client.

mod actors;
mod client;
#[cfg(test)]
mod tests;

fn main() -> std::process::ExitCode {
    let mut arguments = std::env::args().skip(1);
    match arguments.next() {
        None => mesos_task::main(actors::start),
        Some(name) => client::main(&name, arguments.next().as_deref().unwrap_or("1")),
    }
}
