name: kubernetes
package:
  version: "1.3.0"
  description: A Kubernetes control plane whose pods run as Mesos task groups
  tags: [containers, k8s, scheduler]
  tested: Kubernetes 1.34.3 and etcd 3.4.16 from conda-forge
  notes: |
    Whoever can run tasks in the stack's role can read its certificate authority, and so administer Kubernetes.
    So can root on the hosts in the option control_plane_hosts.
    Each API server has the administrator's configuration for kubectl in its sandbox, as admin.conf.
    Agents need root, --image_providers=docker, iptables, iproute2 and the CNI plug-ins. Services need the stack's user to be root.
    Only the namespace `default` runs pods, until you run `mesos kubernetes map NAMESPACE ROLE:USER`.
    Uninstalling kills the pods.
    In a cluster with users, an administrator must first create its principal, task/ROLE/STACK:
      mesos user add task/services/kubernetes --framework --no-password
    This package has no backups, and does not check that a change of version is one that Kubernetes or etcd allows.
    A host of etcd may return at another address while a majority of the members keeps running, but not several at once.
    An `image` needs etcd, Kubernetes, bash, curl and openssl. The services bridge and node run outside it, with the agents' `mesos`.

options:
  version: { type: string, default: "1.34.3", description: "The version of Kubernetes to install. If you set it, PATH is not searched." }
  etcd_version: { type: string, default: "3.4.16", description: "The version of etcd to install. If you set it, PATH is not searched." }
  ca_secret: { type: string, default: services/kubernetes-ca, description: "The secret with the authority's PEM key and certificate. It is generated if it is missing." }
  join_token_secret: { type: string, default: "", description: "A secret with a join token, for another principal than the task's" }
  master: { type: string, default: "127.0.0.1:5050", description: "Not needed, since the default stands for the task's own masters" }
  namespaces: { type: map, default: {}, description: "For each namespace that may run pods: ROLE:USER[=UID],…[:GRANTS]. If it is empty, `default` runs in the role * as the stack's user." }
  services: { type: string, default: auto, choices: [auto, "true", "false"], description: "Run kube-proxy, cluster DNS and the pod network on every agent. `auto` does so if the stack's user is root." }
  network: { type: string, default: "", description: "Your own routed CNI network for the pods. The default is mesos-pods, or without services mesos-bridge." }
  pod_cidr: { type: string, default: 10.244.0.0/14, description: "The addresses of mesos-pods, of which each host gets a /24. After a change, create all pods again." }
  node_mem: { type: integer, default: 256, minimum: 128, description: Memory of kube-proxy and the DNS server on each agent in MiB }
  etcd_members: { type: integer, default: 3, minimum: 1, maximum: 7, description: Number of etcd members. A majority must be running. }
  replicas: { type: integer, default: 2, minimum: 1, maximum: 5, description: "Number of API servers, controller managers, schedulers and bridges" }
  cpus: { type: number, default: 0.2, minimum: 0.01, description: CPUs of each instance }
  mem: { type: integer, default: 512, minimum: 128, description: Memory of each instance of etcd and the control plane other than an API server in MiB }
  api_mem: { type: integer, default: 1024, minimum: 384, description: Memory of each API server in MiB }
  disk: { type: integer, default: 4096, minimum: 512, description: Size of each etcd volume in MiB }
  one_per_agent: { type: boolean, default: true, description: Never run two instances of a service on one agent }
  control_plane_hosts: { type: string, description: "A regular expression for the names of the hosts that may run etcd, the control plane and the bridges. They get the authority's key, and no other host does." }
  api_config: { type: map, default: {}, description: "Further flags of kube-apiserver, without dashes" }
  config: { type: map, default: {}, description: "Further flags of `mesos start kubernetes`, without dashes. A switch has an empty value." }

security: { auth: true, authority: AUTHORITY, passwords: [NODE_PASSWORD] }

program:
  conda: ["kubernetes-server={{ options.version }}", openssl=3, curl=8]

services:
  etcd:
    program:
      needs: [etcd, etcdctl, openssl, curl, bash]
      conda: ["etcd={{ options.etcd_version }}", openssl=3, curl=8]
      version_command: etcd --version | head -n 1
    stateful: true
    instances: "{{ options.etcd_members }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ options.disk }}"
    ports: [client, peer]
    placement: &placement
      one_per_agent: "{{ options.one_per_agent }}"
      constraints: [["@hostname", LIKE, "{{ options.control_plane_hosts }}"]]
    # etcd takes one learner at a time.
    start: ordered
    secrets: &authority { AUTHORITY: "{{ options.ca_secret }}" }
    command: exec bash etcd.sh start
    ready: { command: bash etcd.sh ready }
    update: { watch: 2s }
    hooks:
      join: bash etcd.sh join
      leave: bash etcd.sh leave
      # The members learn of each other from their leader.
      reload: "true"
    files:
      common.sh: &common |
        set -euo pipefail
        umask 077
        # The programs do not inherit the secrets.
        export -n AUTHORITY NODE_PASSWORD

        fail() {
          echo "$1" >&2
          exit 1
        }

        # Writes ca.crt, and a new key with its certificate to NAME.pem.
        issue() { # name, subject, alternative names of a server
          local extensions=extendedKeyUsage=clientAuth
          [ -z "${3:-}" ] || extensions+=$',serverAuth\nsubjectAltName='$3
          openssl x509 -out ca.crt <<<"$AUTHORITY" && openssl pkey -noout <<<"$AUTHORITY" ||
            fail "the secret in the option ca_secret needs a PEM key and certificate; see mesos package describe kubernetes"
          openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1.pem"
          openssl req -new -key "$1.pem" -subj "$2" -out "$1.csr"
          openssl x509 -req -in "$1.csr" -CA ca.crt -CAkey <(echo "$AUTHORITY") -set_serial "0x$(openssl rand -hex 16)" \
            -days 3650 -extfile <(echo "$extensions") >>"$1.pem"
        }

        # Writes NAME.conf for NAME.pem.
        kubeconfig() { # name, address
          cat >"$1.conf" <<END
        apiVersion: v1
        kind: Config
        current-context: mesos
        contexts: [{ name: mesos, context: { cluster: mesos, user: $1 } }]
        clusters: [{ name: mesos, cluster: { server: "https://$2", certificate-authority-data: $(base64 -w 0 ca.crt) } }]
        users:
          - name: $1
            user:
              client-certificate-data: $(openssl x509 -in "$1.pem" | base64 -w 0)
              client-key-data: $(openssl pkey -in "$1.pem" | base64 -w 0)
        END
        }

        call() { # name, address with path, further arguments of curl
          curl -sSf --noproxy '*' --max-time 10 --cacert ca.crt --cert "$1.pem" "https://$2" "${@:3}"
        }

        # Applies the object on stdin, at the chosen server.
        apply() { # name, path
          call "$1" "$(cat server)/$2?fieldManager=mesos&force=true" \
            --request PATCH --header 'Content-Type: application/apply-patch+yaml' --data-binary @- >/dev/null
        }

        # Waits for a ready API server, and writes its address to the file `server`.
        choose_server() { # name
          local address
          while true; do
            for address in $(tr , '\n' <servers | shuf); do
              if call "$1" "$address/readyz" >/dev/null; then
                echo "$address" >server
                return
              fi
            done
            sleep 2
          done
        }
      etcd.sh: |
        # Instance 0 starts a cluster of one, and the others join it as learners. So members with empty volumes never form a
        # majority of their own.
        . ./common.sh
        name=etcd-$SERVICE_INDEX
        client_url=https://$SERVICE_HOST:$PORT_CLIENT
        peer_url=https://$SERVICE_HOST:$PORT_PEER
        others=({% for peer in peers %}{% if peer.index != instance.index %} {{ peer.addresses.client }}{% endif %}{% endfor %} )
        is_first={{ "true" if instance.index == 0 and (not instance.replaces or peers|length == 1) else "false" }}
        replaced_url=https://{{ instance.replaces.addresses.peer if instance.replaces else "none" }}

        ask() { # endpoint, arguments of etcdctl
          etcdctl --cacert ca.crt --cert etcd.pem --key etcd.pem --endpoints "$@"
        }

        # Sets `endpoint` to another member that has a majority, and `members` to its list.
        find_cluster() {
          local address
          for address in "${others[@]}"; do
            endpoint=https://$address
            if call etcd "$address/health" >/dev/null 2>&1 && members=$(ask "$endpoint" member list 2>/dev/null); then
              return
            fi
          done
          return 1
        }

        # The columns are the id, the status, the name, the peer URL, the client URL, and whether it is a learner.
        member_ids() { # condition
          awk -F ', ' -v name="$name" -v url="$peer_url" -v replaced="$replaced_url" "$1"' { print $1 }' <<<"$members"
        }

        # Takes the place of an earlier member with this index, and sets `cluster`.
        add_learner() {
          local id
          find_cluster || return
          for id in $(member_ids '$3 == name || $4 == url || $4 == replaced'); do
            ask "$endpoint" member remove "$id" || return
          done
          cluster=$(ask "$endpoint" member add "$name" --learner --peer-urls "$peer_url" | sed -n 's/^ETCD_INITIAL_CLUSTER="\(.*\)"/\1/p')
        }

        # Tells the cluster if this member's host has returned at another address.
        announce() {
          local id
          if ! find_cluster; then
            endpoint=$client_url
            members=$(ask "$endpoint" member list 2>/dev/null) || return
          fi
          for id in $(member_ids '$3 == name && $4 != url'); do
            ask "$endpoint" member update "$id" --peer-urls "$peer_url" || return
          done
        }

        start() {
          issue etcd /CN=etcd "IP:$SERVICE_HOST,DNS:etcd-client"
          cluster=$name=$peer_url
          local state=existing
          # A member that has left cannot come back with its data.
          if [ -d data/etcd/member ] && find_cluster && [ -z "$(member_ids '$3 == name || $4 == url')" ]; then
            mv data/etcd "data/left-$(date +%s)"
          fi
          if [ ! -d data/etcd/member/wal ]; then
            if $is_first && ! find_cluster; then
              state=new
            else
              until add_learner; do
                echo "waiting for a majority of the members to add $name"
                sleep 1
              done
            fi
          else
            until announce; do sleep 2; done &
          fi
          # Users have certificates from the same authority, so etcd also checks the names in them.
          local status=0
          etcd --name "$name" --data-dir data/etcd --logger zap --enable-grpc-gateway=false \
            --initial-cluster "$cluster" --initial-cluster-state $state --initial-cluster-token {{ stack.id }} \
            --listen-client-urls "$client_url" --advertise-client-urls "$client_url" \
            --listen-peer-urls "$peer_url" --initial-advertise-peer-urls "$peer_url" \
            --cert-file etcd.pem --key-file etcd.pem --trusted-ca-file ca.crt \
            --client-cert-auth --client-cert-allowed-hostname etcd-client \
            --peer-cert-file etcd.pem --peer-key-file etcd.pem --peer-trusted-ca-file ca.crt \
            --peer-client-cert-auth --peer-cert-allowed-cn etcd || status=$?
          # etcd exits when it is removed. A restart of the task would add it again.
          [ ! -e leaving ] || sleep 600
          exit $status
        }

        # A learner fails this.
        ready() {
          ask "$client_url" get health >/dev/null
        }

        join() {
          local id
          for _ in $(seq 60); do
            if find_cluster; then
              for id in $(member_ids '$4 == url && $6 == "true"'); do
                ask "$endpoint" member promote "$id" || true
              done
            fi
            ask "$client_url" --command-timeout 1s get health >/dev/null 2>&1 && return
            sleep 1
          done
          fail "$name has not become a voting member; a majority of the members must be running"
        }

        leave() {
          local id
          find_cluster || fail "$name cannot leave, because no other member has a majority"
          touch leaving
          for id in $(member_ids '$4 == url'); do
            ask "$endpoint" member remove "$id"
          done
        }

        "$1"

  api:
    program: { needs: [kube-apiserver, openssl, curl, bash], version_command: kube-apiserver --version }
    # It has no volume, but clients need its address to stay.
    stateful: true
    instances: "{{ options.replicas }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.api_mem }}"
    ports: [https]
    placement: *placement
    depends_on: [etcd]
    secrets: *authority
    command: exec bash api.sh
    ready:
      command: bash -c '. ./common.sh && call admin "$SERVICE_HOST:$PORT/readyz" >/dev/null'
    files:
      common.sh: *common
      bootstrap.sh: &bootstrap |
        # The service `node` runs on every agent, so it must not have the authority's key. It fetches its certificates from an API
        # server. Both derive two things from NODE_PASSWORD: the node's bootstrap token, and the key that the server presents for
        # the name mesos-bootstrap, since the node does not know the authority yet.
        derive() { # purpose
          openssl dgst -sha256 -binary <<<"$1 $NODE_PASSWORD"
        }
        token_id=mesos0
        token_secret=$(derive token | base32 | tr A-Z a-z | cut -c -16)
        secrets=api/v1/namespaces/kube-system/secrets
        # An Ed25519 key in PKCS #8 is this header and any 32 bytes.
        { base64 -d <<<MC4CAQAwBQYDK2VwBCIEIA== && derive key; } | openssl pkey -inform DER -out bootstrap.key
      publish.sh: |
        # Stores the certificates of the service `node`, and a token that can read only them.
        publish() {
          local rbac=apis/rbac.authorization.k8s.io/v1/namespaces/kube-system
          apply admin $secrets/mesos-node <<END || return
        apiVersion: v1
        kind: Secret
        metadata: { name: mesos-node }
        data: { ca.crt: $(base64 -w 0 ca.crt), node.pem: $(base64 -w 0 node.pem), proxy.pem: $(base64 -w 0 proxy.pem) }
        END
          apply admin $secrets/bootstrap-token-$token_id <<END || return
        apiVersion: v1
        kind: Secret
        metadata: { name: bootstrap-token-$token_id }
        type: bootstrap.kubernetes.io/token
        stringData: { token-id: $token_id, token-secret: "$token_secret", usage-bootstrap-authentication: "true" }
        END
          apply admin $rbac/roles/mesos-bootstrap <<END || return
        apiVersion: rbac.authorization.k8s.io/v1
        kind: Role
        metadata: { name: mesos-bootstrap }
        rules: [{ apiGroups: [""], resources: [secrets], resourceNames: [mesos-node], verbs: [get] }]
        END
          apply admin $rbac/rolebindings/mesos-bootstrap <<END
        apiVersion: rbac.authorization.k8s.io/v1
        kind: RoleBinding
        metadata: { name: mesos-bootstrap }
        roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: mesos-bootstrap }
        subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:bootstrap:$token_id" }]
        END
        }
      api.sh: |
        . ./common.sh
        . ./bootstrap.sh
        . ./publish.sh
        names=DNS:kubernetes,DNS:kubernetes.default,DNS:kubernetes.default.svc,DNS:kubernetes.default.svc.cluster.local
        issue api /CN=kube-apiserver "IP:$SERVICE_HOST,IP:10.96.0.1,$names"
        issue etcd /CN=kube-apiserver-etcd-client DNS:etcd-client
        issue kubelet /CN=kube-apiserver-kubelet-client
        issue admin /O=system:masters/CN=admin
        kubeconfig admin "$SERVICE_HOST:$PORT"
        issue node /CN=mesos-node
        issue proxy /CN=system:kube-proxy
        # Every agent has this key, so the authority must not sign it.
        openssl req -new -x509 -key bootstrap.key -subj /CN=mesos-bootstrap -days 3650 -out bootstrap.crt
        echo "$SERVICE_HOST:$PORT" >server
        until publish; do sleep 2; done &
        # All API servers must sign tokens with one key.
        openssl pkey -traditional -out tokens.key <<<"$AUTHORITY"
        etcd=({% for member in dependencies.etcd.instances %} https://{{ member.addresses.client }}{% endfor %} )
        # The built-in reconciler needs one port for all API servers, so endpoints.sh of the bridge replaces it.
        # Node ports stay below those that agents offer. With externalIPs, a Service could take any address from the agents.
        # A Node is "unreachable" only while no bridge runs. Its pods are well then, so they stay for the failover timeout.
        exec kube-apiserver --bind-address="$SERVICE_HOST" --advertise-address="$SERVICE_HOST" --secure-port="$PORT" \
          --tls-cert-file=api.pem --tls-private-key-file=api.pem --client-ca-file=ca.crt \
          --tls-sni-cert-key=bootstrap.crt,bootstrap.key:mesos-bootstrap --enable-bootstrap-token-auth \
          --anonymous-auth=false --authorization-mode=RBAC --profiling=false --shutdown-watch-termination-grace-period=2s \
          --etcd-servers="$(IFS=, && echo "${etcd[*]}")" --etcd-cafile=ca.crt --etcd-certfile=etcd.pem --etcd-keyfile=etcd.pem \
          --kubelet-certificate-authority=ca.crt --kubelet-client-certificate=kubelet.pem --kubelet-client-key=kubelet.pem \
          --proxy-client-cert-file=kubelet.pem --proxy-client-key-file=kubelet.pem \
          --service-account-key-file=tokens.key --service-account-signing-key-file=tokens.key \
          --service-account-issuer=https://kubernetes.default.svc --service-cluster-ip-range=10.96.0.0/16 \
          --service-node-port-range=30000-30999 --enable-admission-plugins=DenyServiceExternalIPs \
          --default-unreachable-toleration-seconds=604800 \
          {% for flag, value in options.api_config|items %}
          {{ "--" ~ flag ~ "=" ~ value }} \
          {% endfor %}
          --endpoint-reconciler-type=none

  controllers:
    program: { needs: [kube-controller-manager, openssl, curl, bash], version_command: kube-controller-manager --version }
    instances: "{{ options.replicas }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    placement: *placement
    depends_on: [api]
    secrets: *authority
    update: &in_place { surge: false }
    command: exec bash start.sh
    ready: { command: test -e client.conf }
    # It knows only one API server, and chooses again when it restarts.
    health: &server_answers
      command: bash -c '. ./common.sh && { [ ! -e server ] || call client "$(cat server)/version" >/dev/null; }'
      interval: 5s
    files:
      common.sh: *common
      servers: &servers "{{ dependencies.api.instances | map(attribute='addresses.https') | join(',') }}"
      start.sh: |
        . ./common.sh
        issue client /CN=system:kube-controller-manager
        choose_server client
        kubeconfig client "$(cat server)"
        exec kube-controller-manager --kubeconfig=client.conf --secure-port=0 --use-service-account-credentials \
          --root-ca-file=ca.crt --flex-volume-plugin-dir=plugins --terminated-pod-gc-threshold=1000

  scheduler:
    program: { needs: [kube-scheduler, openssl, curl, bash], version_command: kube-scheduler --version }
    instances: "{{ options.replicas }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    placement: *placement
    depends_on: [api]
    secrets: *authority
    update: *in_place
    command: exec bash start.sh
    ready: { command: test -e client.conf }
    health: *server_answers
    files:
      common.sh: *common
      servers: *servers
      start.sh: |
        . ./common.sh
        issue client /CN=system:kube-scheduler
        choose_server client
        kubeconfig client "$(cat server)"
        exec kube-scheduler --kubeconfig=client.conf --secure-port=0

  bridge:
    program:
      image: ""
      needs: [mesos, openssl, curl, bash]
      provides: [openssl, curl]
      conda: [openssl=3, curl=8]
      version_command: mesos --version
    instances: "{{ options.replicas }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    ports: [http]
    placement: *placement
    depends_on: [api]
    framework: true
    teardown: true
    secrets:
      AUTHORITY: "{{ options.ca_secret }}"
      MESOS_JOIN_TOKEN: "{{ options.join_token_secret }}"
    update: *in_place
    command: exec bash start.sh
    ready: &ping
      command: curl -sSf --noproxy '*' "http://$SERVICE_HOST:$PORT/ping" >/dev/null
    health: *ping
    files:
      common.sh: *common
      servers: *servers
      clusterroles.yaml: |
        apiVersion: rbac.authorization.k8s.io/v1
        kind: ClusterRole
        metadata: { name: mesos-bridge }
        rules:
          - { apiGroups: [""], resources: [nodes], verbs: [list, create, patch, delete] }
          - { apiGroups: [""], resources: [pods], verbs: [list, watch, delete] }
          - { apiGroups: [""], resources: [nodes/status, pods/status], verbs: [patch] }
          - { apiGroups: [""], resources: [configmaps, secrets], verbs: [get] }
          - { apiGroups: [""], resources: [events, pods/eviction, serviceaccounts/token], verbs: [create] }
          - { apiGroups: [""], resources: [services], resourceNames: [mesos-metrics], verbs: [create, patch] }
          - apiGroups: [apiregistration.k8s.io]
            resources: [apiservices]
            resourceNames: [v1beta1.metrics.k8s.io]
            verbs: [create, patch]
          - { apiGroups: [""], resources: [services], verbs: [list, watch] }
          - { apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, watch, patch] }
          - { apiGroups: [""], resources: [persistentvolumes], verbs: [list, watch, create, delete] }
          - { apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get] }
          - { apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch] }
          - apiGroups: [discovery.k8s.io]
            resources: [endpointslices]
            resourceNames: [kubernetes-0, kubernetes-1, kubernetes-2, kubernetes-3, kubernetes-4]
            verbs: [create, patch]
      clusterrolebindings.yaml: |
        apiVersion: rbac.authorization.k8s.io/v1
        kind: ClusterRoleBinding
        metadata: { name: mesos-bridge }
        roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: mesos-bridge }
        subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: User, name: mesos-bridge }]
      node-clusterroles.yaml: |
        apiVersion: rbac.authorization.k8s.io/v1
        kind: ClusterRole
        metadata: { name: mesos-node }
        rules:
          - { apiGroups: [""], resources: [nodes], verbs: [list, watch, patch] }
          - { apiGroups: [""], resources: [services], verbs: [list, watch] }
          - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch] }
      node-clusterrolebindings.yaml: |
        apiVersion: rbac.authorization.k8s.io/v1
        kind: ClusterRoleBinding
        metadata: { name: mesos-node }
        roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: mesos-node }
        subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: User, name: mesos-node }]
      metrics-reader.yaml: |
        apiVersion: rbac.authorization.k8s.io/v1
        kind: ClusterRole
        metadata: { name: mesos-metrics-reader, labels: { rbac.authorization.k8s.io/aggregate-to-view: "true" } }
        rules: [{ apiGroups: [metrics.k8s.io], resources: [pods, nodes], verbs: [get, list] }]
      driver.yaml: |
        apiVersion: storage.k8s.io/v1
        kind: CSIDriver
        metadata: { name: mesos.apache.org }
        spec: { attachRequired: false }
      class.yaml: |
        apiVersion: storage.k8s.io/v1
        kind: StorageClass
        metadata: { name: mesos, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }
        provisioner: mesos.apache.org
        volumeBindingMode: WaitForFirstConsumer
      endpoints.sh: |
        # Keeps the ready API servers behind the Service `kubernetes`. Each has its own port, and so its own slice.
        . ./common.sh
        IFS=, read -ra addresses <<<"$(cat servers)"

        publish() { # index, ready address or nothing
          local port="{ name: https, port: ${2##*:} }"
          apply bridge "apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes-$1" <<END
        apiVersion: discovery.k8s.io/v1
        kind: EndpointSlice
        metadata: { name: kubernetes-$1, labels: { kubernetes.io/service-name: kubernetes } }
        addressType: IPv4
        endpoints: [${2:+addresses: [${2%:*}]}]
        ports: [${2:+$port}]
        END
        }

        for ((round = 0; ; round++)); do
          for index in 0 1 2 3 4; do
            ready=${addresses[index]:-}
            # Kubernetes refuses endpoints on loopback.
            [[ $ready && $ready != 127.* ]] && call bridge "$ready/readyz" >/dev/null 2>&1 || ready=
            # Another bridge, or a restore of etcd, may have changed the slice.
            if ((round % 12 == 0)) || [ "${published[index]-unknown}" != "$ready" ]; then
              choose_server bridge
              publish $index "$ready" && published[index]=$ready
            fi
          done
          sleep 5
        done
      start.sh: |
        . ./common.sh
        issue bridge /CN=mesos-bridge "IP:$SERVICE_HOST,DNS:mesos-metrics.kube-system.svc"
        issue admin /O=system:masters/CN=admin
        choose_server admin
        for kind in clusterroles clusterrolebindings; do
          apply admin "apis/rbac.authorization.k8s.io/v1/$kind/mesos-bridge" <"$kind.yaml"
          apply admin "apis/rbac.authorization.k8s.io/v1/$kind/mesos-node" <"node-$kind.yaml"
        done
        apply admin apis/rbac.authorization.k8s.io/v1/clusterroles/mesos-metrics-reader <metrics-reader.yaml
        apply admin apis/storage.k8s.io/v1/csidrivers/mesos.apache.org <driver.yaml
        # An administrator may have changed the class.
        class=apis/storage.k8s.io/v1/storageclasses/mesos
        call admin "$(cat server)/$class" >/dev/null 2>&1 || apply admin $class <class.yaml
        rm admin.pem
        bash endpoints.sh &
        # On `mesos local` it uses that cluster's key, which is in the home directory.
        export HOME="${HOME:-$(getent passwd "$(id -u)" | cut -d : -f 6)}"
        exec mesos start kubernetes --master={{ options.master }} --provision_volumes \
          {% if options.services == 'true' or (options.services == 'auto' and stack.user in ['root', '']) %}
          --pod_network={{ options.network or "mesos-pods" }} \
          --cluster_dns=10.96.0.10 {% if not options.network %} --pod_cidr={{ options.pod_cidr }} {% endif %} \
          {% else %}
          --pod_network={{ options.network or "mesos-bridge" }} --no_services \
          {% endif %}
          --api_servers="https://$(sed 's|,|,https://|g' servers)" --api_ca_file=ca.crt --api_cert_file=bridge.pem \
          {% for namespace, mapping in options.namespaces|items %}
          {{ "--pod_namespaces=" ~ namespace ~ "=" ~ mapping }} \
          {% endfor %}
          {% for flag, value in options.config|items %}
          {{ "--" ~ flag ~ ("=" ~ value if value else "") }} \
          {% endfor %}
          --ip="$SERVICE_HOST" --port="$PORT" --framework_name={{ stack.name }}

  node:
    program:
      image: ""
      needs: [mesos, kube-proxy, openssl, curl, bash, flock]
      provides: [kube-proxy, openssl, curl]
      version_command: kube-proxy --version
    instances: "{{ 'every_agent' if options.services == 'true' or (options.services == 'auto' and stack.user in ['root', '']) else 0 }}"
    mem: "{{ options.node_mem }}"
    ports: [health]
    depends_on: [api]
    update: { surge: false, watch: 1s }
    command: exec bash start.sh
    # Without an API server, the rules and DNS go on serving. If the instances were not ready then, `max_unavailable` would keep
    # all of them from restarting with the server's new address.
    ready:
      command: test -e standby || test -e server-lost || curl -sSf --noproxy '*' "http://127.0.0.1:$PORT/healthz" >/dev/null
      interval: 5s
    files:
      common.sh: *common
      servers: *servers
      bootstrap.sh: *bootstrap
      proxy.sh: |
        # kube-proxy knows only one API server. It restarts alone when that fails, so that DNS goes on.
        . ./common.sh
        until [ -e node-name ]; do sleep 0.5; done
        while true; do
          choose_server proxy
          rm -f server-lost
          kubeconfig proxy "$(cat server)"
          # Other frameworks share the host, so its settings for connection tracking and loopback stay as they are.
          kube-proxy --kubeconfig=proxy.conf --hostname-override="$(cat node-name)" --proxy-mode=iptables \
            {% if not options.network %}
            --cluster-cidr={{ options.pod_cidr }} \
            {% endif %}
            --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0 \
            --iptables-localhost-nodeports=false --healthz-bind-address="127.0.0.1:$PORT" &
          while sleep 5 && kill -0 $!; do
            if ! call proxy "$(cat server)/version" >/dev/null; then
              touch server-lost
              break
            fi
          done
          kill $! || true
          wait
        done
      start.sh: |
        . ./common.sh
        export PATH=$PATH:/usr/sbin:/sbin
        [ "$(id -u)" = 0 ] || fail "Services need root; install the package with --user root, or with --set services=false"
        hash iptables ip bridge || fail "Services need iptables and iproute2; install them on this agent"

        # One instance serves all agents of a host.
        lock=/run/mesos-kubernetes.lock
        exec 9>>$lock
        if ! flock --wait 5 9; then
          [ "$(cat $lock)" = {{ stack.name }} ] ||
            fail "the stack $(cat $lock) runs kube-proxy on this host, and only one can; use --set services=false"
          touch standby
          flock 9
          rm standby
        fi
        echo {{ stack.name }} >$lock

        fetch_certificates() { # address
          local secret file
          # curl checks the pinned key in spite of --insecure, and before it sends the token.
          secret=$(curl -sSf --noproxy '*' --max-time 10 --insecure --pinnedpubkey bootstrap.pub --connect-to "::$1" \
            --header @- "https://mesos-bootstrap/$secrets/mesos-node?pretty=true" \
            <<<"Authorization: Bearer $token_id.$token_secret") || return
          for file in ca.crt node.pem proxy.pem; do
            awk -F '"' -v file=$file '$2 == file { print $4 }' <<<"$secret" | base64 -d >$file
          done
          # After a change of the authority, the Secret may still have the old certificates.
          call node "$1/version" >/dev/null
        }

        . ./bootstrap.sh
        openssl pkey -in bootstrap.key -pubout -out bootstrap.pub
        until fetch_certificates "$(tr , '\n' <servers | shuf -n 1)"; do
          echo "waiting for an API server to provide the Secret kube-system/mesos-node; restarting the service api creates it"
          sleep 2
        done
        bash proxy.sh &
        mapfile -t resolvers < <(awk '$1 == "nameserver" && $2 !~ /%/ { print "--resolvers=" $2 }' /etc/resolv.conf)
        exec mesos kubernetes node --agent_ip="$SERVICE_HOST" --cluster_dns=10.96.0.10 "${resolvers[@]}" \
          --api_servers="https://$(sed 's|,|,https://|g' servers)" --api_ca_file=ca.crt --api_cert_file=node.pem \
          {% if not options.network %}
          --pod_cidr={{ options.pod_cidr }} \
          {% endif %}
          --arch="$(kube-proxy --version=raw | sed 's|.*"linux/\([a-z0-9]*\)".*|\1|')" --node_name_file=node-name
