//! The legacy endpoints. Each write becomes its call of the operator API.

use libprocess::http::{Access, Request, Response};
use mesos_http::{form, invalid};
use mesos_v1::Encoding;
use mesos_v1::master::Call;
use serde_json::{Value, json};

const MAX_BODY_BYTES: usize = 1 << 20;
const MAX_DECODED_BYTES: usize = 16 << 20;

#[derive(Debug)]
pub(crate) struct Endpoint {
    /// The path below `/master/`.
    pub(crate) name: &'static str,
    pub(crate) methods: &'static [&'static str],
    pub(crate) help: &'static str,
}

const fn endpoint(name: &'static str, methods: &'static [&'static str], help: &'static str) -> Endpoint {
    Endpoint { name, methods, help }
}

pub(crate) const ENDPOINTS: &[Endpoint] = &[
    endpoint("roles", &["GET"], "roles with their weights, quota and resources"),
    endpoint("why", &["GET"], "?framework=&role=&resources=: explains why offers are missing"),
    endpoint("trusted-frameworks", &["GET"], "the frameworks that commands may use, with their addresses"),
    endpoint("scheduler", &["GET"], "?name=: the node and the actor of a framework's leading scheduler"),
    endpoint("quota", &["GET", "POST", "DELETE"], "lists quotas; POST sets one, and DELETE /quota/ROLE removes it"),
    endpoint("weights", &["GET", "PUT"], "lists role weights; PUT [{\"role\", \"weight\"}] sets them"),
    endpoint("reserve", &["POST"], "POST slaveId=&resources=: reserves resources"),
    endpoint("unreserve", &["POST"], "POST slaveId=&resources=: releases a dynamic reservation"),
    endpoint("create-volumes", &["POST"], "POST slaveId=&volumes=: creates persistent volumes"),
    endpoint("destroy-volumes", &["POST"], "POST slaveId=&volumes=: destroys persistent volumes and their data"),
    endpoint("teardown", &["POST"], "POST frameworkId=: removes a framework and kills its tasks"),
    endpoint("drain", &["POST"], "POST ?deadline= {\"agent_id\"}: drains an agent, and kills no task before the deadline"),
    endpoint("maintenance/schedule", &["GET", "POST"], "the maintenance schedule; POST replaces it"),
    endpoint("maintenance/status", &["GET"], "machines in maintenance, and responses to inverse offers"),
    endpoint("machine/down", &["POST"], "POST [{\"hostname\", \"ip\"}]: starts maintenance"),
    endpoint("machine/up", &["POST"], "POST [{\"hostname\", \"ip\"}]: ends maintenance"),
];

impl Endpoint {
    pub(crate) fn access(&self) -> Access {
        if self.methods.contains(&"GET") { Access::Read } else { Access::Write }
    }

    /// Translates a writing request.
    pub(crate) fn call(&self, request: &Request) -> Result<Call, Response> {
        if request.body.len() > MAX_BODY_BYTES {
            return Err(Response::error(413, "the body exceeds 1 MiB"));
        }
        let parse = |name: &str, bytes: &[u8]| {
            let json = serde_json::from_slice::<Value>(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes));
            json.map_err(|error| Response::error(400, &format!("Failed to parse {name} as JSON: {error}")))
        };
        let body = || parse("the body", &request.body);
        let fields = form(request);
        let field = |name: &str| {
            fields.get(name).ok_or_else(|| Response::error(400, &format!("Missing '{name}' in the form-encoded body")))
        };
        let on_agent = |list: &str| -> Result<Value, Response> {
            let agent = field("agentId").or_else(|_| field("slaveId"))?;
            let source = parse("source", fields.get("source").map_or("[]", String::as_str).as_bytes())?;
            Ok(json!({ "agent_id": { "value": agent }, list: parse(list, field(list)?.as_bytes())?, "source": source }))
        };
        let (member, value) = match self.name {
            "quota" if request.method == "DELETE" => ("remove_quota", json!({ "role": request.rest.trim_matches('/') })),
            "quota" => ("set_quota", json!({ "quota_request": body()? })),
            "weights" => ("update_weights", json!({ "weight_infos": body()? })),
            "reserve" => ("reserve_resources", on_agent("resources")?),
            "unreserve" => ("unreserve_resources", on_agent("resources")?),
            "create-volumes" => ("create_volumes", on_agent("volumes")?),
            "destroy-volumes" => ("destroy_volumes", on_agent("volumes")?),
            "teardown" => ("teardown", json!({ "framework_id": { "value": field("frameworkId")? } })),
            "drain" => ("drain_agent", body()?),
            "maintenance/schedule" => ("update_maintenance_schedule", json!({ "schedule": body()? })),
            "machine/down" => ("start_maintenance", json!({ "machines": body()? })),
            "machine/up" => ("stop_maintenance", json!({ "machines": body()? })),
            _ => return Err(Response::error(405, "this endpoint is read-only")),
        };
        let call = json!({ "type": member.to_uppercase(), member: value }).to_string();
        Encoding::Json.decode_within(call.as_bytes(), MAX_DECODED_BYTES).map_err(invalid)
    }
}
