//! A framework's section of the web UI.

use libprocess::{Node, ui::Asset, ui_assets};

use crate::Descriptor;

/// The default page, which shows `GET /framework`.
const DEFAULT_MAIN: &str = "framework/main.js";
const DEFAULT_ASSETS: &[Asset] = ui_assets!["framework/main.js"];

pub(crate) fn serve(node: &Node, descriptor: &Descriptor) {
    match descriptor.ui {
        Some(section) => mesos_driver::ui::serve(node, section.main, section.assets),
        None => mesos_driver::ui::serve(node, DEFAULT_MAIN, DEFAULT_ASSETS),
    }
}

/// The title of the section in the sidebar.
pub(crate) fn title(descriptor: &Descriptor) -> &'static str {
    descriptor.ui.map_or(descriptor.name, |section| section.title)
}
