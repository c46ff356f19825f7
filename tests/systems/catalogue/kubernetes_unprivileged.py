"""A stack of the package kubernetes that does not run as root has pods, and says that it has no Services."""

from cluster import step, wait_for
from kubernetes_cluster import IMAGE
from kubernetes_site import KubernetesSite

with KubernetesSite() as site:
    site.install_kubernetes(user="nobody", etcd_members=1, replicas=1, control_plane_hosts=".*")
    step("a pod runs, and its Service gets an event")
    site.kubectl("run", "web", f"--image={IMAGE}", "--port=8080", "--expose", "--", "httpd", "-f", "-p", "8080")
    site.kubectl("wait", "pod/web", "--for=condition=Ready", "--timeout=2m")
    assert site.kubectl("exec", "web", "--", "id", "-u").strip() == "65534"
    wait_for("the event", lambda: "has no kube-proxy" in site.kubectl("get", "events"), interval=1)
