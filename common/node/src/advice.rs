//! Makes the messages of libprocess recommend the commands and flags of `mesos`.

use libprocess::advice::{Tool, name_tools};

/// For a program's `main`.
pub fn install() {
    name_tools(name);
}

fn name(tool: Tool<'_>) -> String {
    let arguments = match tool {
        Tool::Connections => "connections".to_owned(),
        Tool::DeadLetters => "deadletters".to_owned(),
        Tool::Exits => "exits".to_owned(),
        Tool::Top => "top".to_owned(),
        Tool::Tree => "tree".to_owned(),
        Tool::Mailbox(actor) => format!("mailbox {}", shell_word(actor)),
        Tool::State(actor) => format!("state {}", shell_word(actor)),
        Tool::Why(actor) => format!("why actor {}", shell_word(actor)),
        Tool::Kill(actor) => format!("actor kill {}", shell_word(actor)),
        Tool::Resume(actor) => format!("actor resume {}", shell_word(actor)),
        Tool::NewKey => "cluster new-key FILE".to_owned(),
        Tool::NewToken(None) => "cluster token".to_owned(),
        Tool::NewToken(Some(role)) => format!("cluster token --role {role}"),
        Tool::Issuers => return "--master (or MESOS_MASTER)".to_owned(),
        Tool::Identities => {
            return "set --cluster-key FILE, enrol with --join_token, or disable authentication with --insecure".to_owned();
        }
        Tool::Journal => {
            return "in a stack, add a `volume` to the service, with `stateful: true` and a number of `instances`; elsewhere, \
                    call Node::open_journal"
                .to_owned();
        }
    };
    format!("`mesos {}`", arguments.trim_end())
}

/// Users paste the advice into a shell, and programs choose their actors' names.
fn shell_word(text: &str) -> String {
    if text.chars().all(|c| c.is_ascii_alphanumeric() || "-_./@:%".contains(c)) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_quoted_for_a_shell() {
        assert_eq!(name(Tool::Kill("a'; b@10.0.0.1:1")), r"`mesos actor kill 'a'\''; b@10.0.0.1:1'`");
    }
}
