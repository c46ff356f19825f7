//! A framework's section of the web UI.

use libprocess::{Node, ui::Asset, ui_assets};

use crate::Descriptor;

/// The default page, which shows `GET /framework`.
const DEFAULT_MAIN: &str = "framework/main.js";
const DEFAULT_ASSETS: &[Asset] = ui_assets!["framework/main.js"];

/// Modules that every section can import.
pub const SHARED_ASSETS: &[Asset] = ui_assets!["framework/failure.js", "framework/plan.js", "framework/verbs.js"];

pub(crate) fn serve(node: &Node, descriptor: &Descriptor) {
    match descriptor.ui {
        Some(section) => mesos_driver::ui::serve(node, section.main, &[section.assets, SHARED_ASSETS].concat()),
        None => mesos_driver::ui::serve(node, DEFAULT_MAIN, DEFAULT_ASSETS),
    }
}

/// The title of the section in the sidebar.
pub(crate) fn title(descriptor: &Descriptor) -> &'static str {
    descriptor.ui.map_or(descriptor.name, |section| section.title)
}

#[cfg(test)]
mod tests {
    use libprocess::{http::Request, os::blocking};

    use super::*;

    #[test]
    fn the_default_page_is_served_unless_replaced() {
        let plain = Descriptor::new("queue", "", 1);
        for (descriptor, main) in [(plain, DEFAULT_MAIN), (plain.ui("Queue", "own.js", &[("own.js", "")]), "own.js")] {
            blocking::wait(async {
                let node = Node::builder().threads(1).start().await.unwrap();
                serve(&node, &descriptor);
                let page = String::from_utf8(node.handle_request(Request::get("/")).await.body).unwrap();
                assert!(page.contains(&format!("src=\"/ui/{main}\"")), "{page}");
                assert_eq!(node.handle_request(Request::get(&format!("/ui/{main}"))).await.status, 200);
            });
        }
    }
}
