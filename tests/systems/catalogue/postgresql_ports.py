"""The package postgresql admits no caller without its password."""

from mirror import use_mirror
from ports.check import check_packages
from separate_hosts import SeparateHosts

cluster = SeparateHosts(agents=1, before_start=use_mirror)
cluster.agents[0].flags.remove("--no-switch_user")
with cluster:
    cluster.install("postgresql", "--user=nobody")
    check_packages(cluster, "postgresql")
