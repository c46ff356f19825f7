# Three masters, two agents and Marathon on one Docker host, from the images of `cli/packaging/build image`:
#
#   MESOS_PASSWORD=change-me docker compose up -d
#
# The masters answer at http://10.70.0.10:5050 and Marathon at http://10.70.0.30:8080, for the user admin.

x-daemon: &daemon
  init: true
  restart: unless-stopped
  depends_on:
    key: {condition: service_completed_successfully}

x-masters: &masters 10.70.0.10:5050,10.70.0.11:5050,10.70.0.12:5050

x-http: &http
  MESOS_HTTP_CREDENTIALS: '{"credentials": [{"principal": "admin", "secret": "${MESOS_PASSWORD:?choose a password}"}]}'
  MESOS_AUTHENTICATE_HTTP_READONLY: "true"
  MESOS_AUTHENTICATE_HTTP_READWRITE: "true"

services:
  key:
    image: mesos
    entrypoint: [sh, -c, "[ -e /etc/mesos/cluster-key ] || mesos cluster new-key /etc/mesos/cluster-key"]
    network_mode: none
    volumes: ["key:/etc/mesos"]

  master-1:
    <<: *daemon
    image: mesos-master
    environment: {<<: *http, MESOS_IP: 10.70.0.10, MESOS_HOSTNAME: 10.70.0.10, MESOS_MASTERS: *masters}
    networks: {default: {ipv4_address: 10.70.0.10}}
    volumes: ["key:/etc/mesos:ro", "master-1:/var/lib/mesos"]

  master-2:
    <<: *daemon
    image: mesos-master
    environment: {<<: *http, MESOS_IP: 10.70.0.11, MESOS_HOSTNAME: 10.70.0.11, MESOS_MASTERS: *masters}
    networks: {default: {ipv4_address: 10.70.0.11}}
    volumes: ["key:/etc/mesos:ro", "master-2:/var/lib/mesos"]

  master-3:
    <<: *daemon
    image: mesos-master
    environment: {<<: *http, MESOS_IP: 10.70.0.12, MESOS_HOSTNAME: 10.70.0.12, MESOS_MASTERS: *masters}
    networks: {default: {ipv4_address: 10.70.0.12}}
    volumes: ["key:/etc/mesos:ro", "master-3:/var/lib/mesos"]

  agent-1:
    <<: *daemon
    image: mesos-slave
    environment: {<<: *http, MESOS_IP: 10.70.0.20, MESOS_HOSTNAME: 10.70.0.20, MESOS_MASTER: *masters}
    networks: {default: {ipv4_address: 10.70.0.20}}
    volumes: ["key:/etc/mesos:ro", "agent-1:/var/lib/mesos"]

  agent-2:
    <<: *daemon
    image: mesos-slave
    environment: {<<: *http, MESOS_IP: 10.70.0.21, MESOS_HOSTNAME: 10.70.0.21, MESOS_MASTER: *masters}
    networks: {default: {ipv4_address: 10.70.0.21}}
    volumes: ["key:/etc/mesos:ro", "agent-2:/var/lib/mesos"]

  marathon:
    <<: *daemon
    image: marathon
    environment:
      MARATHON_MASTER: *masters
      MARATHON_HOSTNAME: 10.70.0.30
      MESOSPHERE_HTTP_CREDENTIALS: admin:${MESOS_PASSWORD}
    networks: {default: {ipv4_address: 10.70.0.30}}
    volumes: ["key:/etc/mesos:ro"]

networks:
  default:
    ipam:
      config: [{subnet: 10.70.0.0/24}]

volumes: {key: {}, master-1: {}, master-2: {}, master-3: {}, agent-1: {}, agent-2: {}}
