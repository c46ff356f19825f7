# Built by `cli/packaging/build image`, with the installed tree as its context.
ARG BASE=debian:trixie-slim

# Docker Engine 29.0 refuses the client of Debian 12, where it is part of docker.io. Later releases have docker-cli.
FROM $BASE AS tools
RUN [ -e /usr/bin/docker ] && [ -d /etc/ssl/certs ] || \
    { apt-get update && { apt-get install -y --no-install-recommends ca-certificates docker-cli || \
                          apt-get install -y --no-install-recommends ca-certificates docker.io; }; }

FROM $BASE AS mesos
COPY --from=tools /usr/bin/docker /usr/bin/
COPY --from=tools /etc/ssl/certs/ /etc/ssl/certs/
COPY usr/ /usr/
ENTRYPOINT ["mesos"]

FROM mesos AS marathon
ENTRYPOINT ["marathon"]

FROM mesos AS chronos
ENTRYPOINT ["chronos"]

FROM mesos AS mesos-master
ENV MESOS_WORK_DIR=/var/lib/mesos
ENTRYPOINT ["mesos-master"]

FROM mesos AS mesos-slave
ENV MESOS_WORK_DIR=/var/lib/mesos
ENTRYPOINT ["mesos-slave"]
