//! The parts of the DC/OS package API's replies that the commands read.

use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Rendered {
    pub(super) marathon_json: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Installed {
    pub(super) app_id: String,
    pub(super) post_install_notes: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Installations {
    pub(super) packages: Vec<Installation>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Installation {
    pub(super) app_id: String,
    pub(super) is_stack: bool,
    pub(super) package_information: Information,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Information {
    pub(super) package_definition: Definition,
}

#[derive(Deserialize)]
pub(super) struct Definition {
    pub(super) name: String,
    pub(super) version: String,
}

#[derive(Deserialize)]
pub(super) struct Uninstalled {
    pub(super) results: Vec<Removal>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Removal {
    pub(super) post_uninstall_notes: Option<String>,
}
