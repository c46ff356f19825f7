//! Finds the fields of a pod that the bridge cannot apply. Unknown fields count too, so a new Kubernetes feature is refused.

use serde_json::Value;

/// The paths of those fields.
pub(crate) fn unsupported(spec: &Value) -> Vec<String> {
    let mut found = Vec::new();
    visit("spec", "spec", spec, &mut found);
    found
}

/// `kind` is the name of the member that holds the value.
fn visit(path: &str, kind: &str, value: &Value, found: &mut Vec<String>) {
    let Some(accepted) = accepted_members(kind) else { return };
    for (index, element) in value.as_array().into_iter().flatten().enumerate() {
        visit(&format!("{path}[{index}]"), kind, element, found);
    }
    for (name, member) in value.as_object().into_iter().flatten() {
        if accepted.split(' ').any(|known| known == name) {
            visit(&format!("{path}.{name}"), name, member, found);
        } else if !is_accepted_value(kind, name, member) {
            found.push(format!("{path}.{name}"));
        }
    }
}

/// The members that the bridge or the control plane applies. `None` accepts the whole value.
fn accepted_members(kind: &str) -> Option<&'static str> {
    Some(match kind {
        "spec" => {
            "activeDeadlineSeconds affinity automountServiceAccountToken containers dnsConfig dnsPolicy \
             enableServiceLinks hostname \
             hostNetwork imagePullSecrets initContainers nodeName nodeSelector preemptionPolicy priority priorityClassName \
             readinessGates restartPolicy schedulerName securityContext serviceAccount serviceAccountName subdomain \
             terminationGracePeriodSeconds tolerations topologySpreadConstraints volumes"
        }
        "containers" | "initContainers" => {
            "args command env envFrom image lifecycle livenessProbe name ports readinessProbe resources \
             securityContext startupProbe stdin stdinOnce terminationMessagePath tty volumeMounts workingDir"
        }
        "securityContext" => {
            "allowPrivilegeEscalation capabilities fsGroup readOnlyRootFilesystem runAsGroup runAsNonRoot runAsUser \
             supplementalGroups"
        }
        "capabilities" => "add drop",
        "lifecycle" => "postStart preStop",
        "postStart" | "preStop" => "exec httpGet sleep",
        "resources" => "limits requests",
        "limits" | "requests" => "cpu memory",
        "ports" => "containerPort hostPort name protocol",
        "env" => "name value valueFrom",
        "valueFrom" => "configMapKeyRef fieldRef resourceFieldRef secretKeyRef",
        "livenessProbe" | "readinessProbe" | "startupProbe" => {
            "exec failureThreshold httpGet initialDelaySeconds periodSeconds successThreshold tcpSocket timeoutSeconds"
        }
        "httpGet" | "tcpSocket" => "httpHeaders path port scheme",
        "volumeMounts" => "mountPath name readOnly subPath",
        "volumes" => "configMap downwardAPI emptyDir hostPath name persistentVolumeClaim projected secret",
        "projected" => "defaultMode sources",
        "sources" => "configMap downwardAPI secret serviceAccountToken",
        "configMap" | "secret" | "downwardAPI" => "defaultMode items name optional secretName",
        "items" => "fieldRef key mode path resourceFieldRef",
        "serviceAccountToken" => "path",
        "emptyDir" => "",
        _ => return None,
    })
}

/// For members of which the bridge applies only some values, mostly the default.
fn is_accepted_value(kind: &str, name: &str, value: &Value) -> bool {
    match name {
        "restartPolicy" => kind == "initContainers" && value == "Always",
        "privileged" | "setHostnameAsFQDN" | "shareProcessNamespace" => *value == false,
        "hostUsers" => *value == true,
        "imagePullPolicy" => value == "Always" || value == "IfNotPresent",
        "expirationSeconds" => *value == crate::client::TOKEN_SECONDS,
        "mountPropagation" => value == "None",
        "os" => value["name"] == "linux",
        "terminationMessagePolicy" => value == "File",
        _ => false,
    }
}
