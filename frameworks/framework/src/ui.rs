//! A framework's section of the web UI.

use libprocess::Node;

use crate::Descriptor;

pub(crate) fn serve(node: &Node, descriptor: &Descriptor) {
    if let Some(section) = descriptor.ui {
        mesos_driver::ui::serve(node, section.main, section.assets);
    }
}

/// The title of the section in the sidebar.
pub(crate) fn title(descriptor: &Descriptor) -> &'static str {
    descriptor.ui.map_or(descriptor.name, |section| section.title)
}
