name: events
package:
  version: "1.2.0"
  description: An event service on Kafka, with encryption, grants and no duplicates
  tags: [messaging, streaming]
  tested: The `mesos` program of the same release, on Kafka 4.2.0
  notes: |
    It needs the package kafka, and a key. Keep a copy of the key, because events cannot be read without it:
      openssl rand -base64 32 | tee events.key | mesos secret put services/events-key
    Then try `echo hello | mesos events publish demo` and `mesos events tail demo`.
    For HTTPS, put a PEM file with a key and its certificate into a secret, and set `tls_secret`.
    In a cluster with users, an administrator must first create its principal, task/ROLE/STACK:
      mesos user add task/services/events --framework --no-password

options:
  kafka: { type: string, default: kafka, description: The stack of the package kafka }
  key_secret: { type: string, default: services/events-key, description: The secret with the key that encrypts events }
  other_keys_secret: { type: string, default: "", description: "A secret with keys that only decrypt, one on each line" }
  tls_secret: { type: string, default: "", description: A secret with the PEM key and certificate chain for HTTPS }
  join_token_secret: { type: string, default: "", description: "A secret with a join token, for another principal than the task's" }
  master: { type: string, default: "127.0.0.1:5050", description: "Not needed, since the default stands for the task's own masters" }
  api_nodes: { type: integer, default: 2, minimum: 1, maximum: 100, description: Number of API nodes }
  backends: { type: integer, default: 2, minimum: 1, maximum: 100, description: Number of back ends }
  partitions: { type: integer, default: 4, minimum: 1, maximum: 1000, description: Number of partitions of a new topic }
  cpus: { type: number, default: 0.25, minimum: 0.01, description: CPUs of each node }
  mem: { type: integer, default: 512, minimum: 128, description: Memory of each node in MiB. A quarter of a back end's is for buffers. }

program:
  needs: [mesos, curl]
  provides: [curl]
  conda: [curl=8]
  version_command: mesos --version

services:
  backend:
    instances: "{{ options.backends }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    ports: [http]
    depends_on: { kafka: "{{ options.kafka }}.broker" }
    kill_grace: 15s
    framework: true
    secrets:
      MESOS_JOIN_TOKEN: "{{ options.join_token_secret }}"
    # The old back end stays until the API nodes have had the time to find the new one.
    update: { watch: 10s }
    command: |
      # On `mesos local` it uses that cluster's key, which is in the home directory.
      export HOME="${HOME:-$(getent passwd "$(id -u)" | cut -d : -f 6)}"
      if [ -n "${KAFKA_URL:-}" ]; then
          login=${KAFKA_URL#*://}
          login=${login%@*}
          export MESOS_KAFKA_USER="${login%%:*}" MESOS_KAFKA_PASSWORD="${login#*:}"
      fi
      exec mesos events backend --master={{ options.master }} --ip="$SERVICE_HOST" --port="$PORT" --name={{ stack.name }} \
        --kafka="$KAFKA_ADDRESSES" --partitions={{ options.partitions }} --buffer_memory={{ service.mem // 4 }} \
        --max_sessions=$(({{ service.mem }} * 25))
    ready: &health
      command: curl -sSf --noproxy '*' "http://$SERVICE_HOST:$PORT/health"
    health: *health

  api:
    instances: "{{ options.api_nodes }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    ports: [http]
    depends_on: [backend]
    framework: true
    secrets:
      MESOS_JOIN_TOKEN: "{{ options.join_token_secret }}"
      MESOS_PAYLOAD_KEY: "{{ options.key_secret }}"
      MESOS_OTHER_PAYLOAD_KEYS: "{{ options.other_keys_secret }}"
      TLS_PEM: "{{ options.tls_secret }}"
    command: |
      export HOME="${HOME:-$(getent passwd "$(id -u)" | cut -d : -f 6)}"
      if [ -n "${TLS_PEM:-}" ]; then
          (umask 077 && printf '%s\n' "$TLS_PEM" >tls.pem)
          set -- --ssl_cert_file=tls.pem --ssl_key_file=tls.pem
      fi
      exec mesos events api --master={{ options.master }} --ip="$SERVICE_HOST" --port="$PORT" --name={{ stack.name }} "$@"
    ready:
      command: curl -sSf --noproxy '*' "http://$SERVICE_HOST:$PORT/events/ready"
    health: *health
