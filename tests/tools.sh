# Installs what the tests need. Sourced from the repository's root by tests/run and by the scripts in tests/systems.
# Each function does nothing if its tools are there. Downloads are pinned to a version and cached in $target.
# shellcheck shell=bash

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
venv=$target/venv
export PATH=$PATH:/usr/sbin:/sbin

is_root() {
    [ "$(id -u)" = 0 ]
}

# Records that a test did not run.
skip() { # test, reason
    echo "SKIPPED: $1: $2" | tee -a "${MESOS_SKIP_LOG:-/dev/null}"
}

# Runs a command while no other script of this checkout installs anything.
exclusively() { # command...
    mkdir -p "$target/tools"
    flock --close "$target/tools/install.lock" "$@"
}

# Waits until no other test uses a tool whose files each test rewrites, and keeps it until this script ends.
reserve_tool() { # name
    mkdir -p "$target/tools"
    exec {reserved_tool}>"$target/tools/$1.lock"
    flock "$reserved_tool"
}

# Each argument is COMMAND=PACKAGE or /FILE=PACKAGE. Installs the Debian packages whose command or file is missing.
need_debian() {
    local pair missing=()
    for pair; do
        case $pair in
        /*) [ -e "${pair%=*}" ] ;;
        *) command -v "${pair%=*}" >/dev/null ;;
        esac || missing+=("${pair#*=}")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    if ! is_root || ! command -v apt-get >/dev/null; then
        echo "tests/run: missing packages; as root, run: apt-get install ${missing[*]}" >&2
        return 1
    fi
    exclusively apt-get -qq update &&
        DEBIAN_FRONTEND=noninteractive exclusively apt-get -qq install -y --no-install-recommends "${missing[@]}" >/dev/null
}

# Installs a conda-forge package and puts its programs on PATH. Fails with status 2 if that needs micromamba and it is missing.
need_conda() { # package, version, further packages...
    local prefix=$target/tools/$1-$2
    if [ ! -e "$prefix/installed" ]; then
        command -v micromamba >/dev/null || return 2
        rm -rf "$prefix"
        exclusively micromamba create --yes --quiet --root-prefix "$target/tools/micromamba" --prefix "$prefix" \
            --override-channels --channel conda-forge "$1=$2" "${@:3}" >/dev/null || return 1
        touch "$prefix/installed"
    fi
    export PATH=$prefix/bin:$PATH
}

# Copies Maven artifacts and their runtime dependencies to $target/tools/NAME/lib. Fails with status 2 if Maven is missing.
# A caller that verifies the files itself may set maven_checksums=lax.
need_maven() { # name, GROUP:ARTIFACT:VERSION[:TYPE[:CLASSIFIER]]...
    local prefix=$target/tools/$1 coordinates group artifact version type classifier
    shift
    [ "$(cat "$prefix/installed" 2>/dev/null)" != "$*" ] || return 0
    command -v mvn >/dev/null || return 2
    rm -rf "$prefix"
    mkdir -p "$prefix"
    {
        echo "<project><modelVersion>4.0.0</modelVersion>"
        echo "<groupId>tests</groupId><artifactId>tools</artifactId><version>1</version><dependencies>"
        for coordinates; do
            IFS=: read -r group artifact version type classifier <<<"$coordinates"
            echo "<dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version>"
            echo "<type>${type:-jar}</type><classifier>$classifier</classifier></dependency>"
        done
        echo "</dependencies></project>"
    } >"$prefix/pom.xml"
    exclusively mvn --batch-mode --quiet "--${maven_checksums:-strict}-checksums" --file "$prefix/pom.xml" \
        -Dmaven.repo.local="$target/tools/maven" org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies \
        -DincludeScope=runtime -DoutputDirectory="$prefix/lib" >&2 || return 1
    echo "$*" >"$prefix/installed"
}

# Downloads what an agent needs to install one program, for tests/systems/catalogue/mirror.py. Fails with status 2 without micromamba.
need_mirror() { # 'CONDA SPECS', 'MAVEN COORDINATES'
    local name packages artifacts
    name=mirror-$(sha256sum <<<"$*" | cut -c -16)
    read -ra packages <<<"$1"
    read -ra artifacts <<<"${2:-}"
    export CATALOGUE_MIRROR=$target/tools
    command -v micromamba >/dev/null || return 2
    [ ! -e "$target/tools/$name.done" ] || return 0
    if [ ${#artifacts[@]} -gt 0 ]; then
        packages+=(maven=3.9)
        need_debian mvn=maven && need_maven "$name" "${artifacts[@]}" || return 1
    fi
    CONDA_PKGS_DIRS=$target/tools/micromamba/pkgs exclusively micromamba create --yes --quiet --download-only \
        --root-prefix "$target/tools/micromamba" --prefix "$target/tools/$name/env" \
        --override-channels --channel conda-forge "${packages[@]}" >/dev/null || return 1
    rm -rf "${target:?}/tools/$name"
    touch "$target/tools/$name.done"
}

need_rust_component() { # cargo subcommand, rustup component, Debian package
    cargo "$1" --version >/dev/null 2>&1 && return
    if command -v rustup >/dev/null && rustup component add "$2"; then
        return
    fi
    echo "tests/run: cargo $1 is missing; run 'rustup component add $2', or install the package $3 if Rust came from Debian" >&2
    return 1
}

# Succeeds if cargo-nextest is there or could be installed.
find_nextest() {
    cargo nextest --version >/dev/null 2>&1 || need_conda cargo-nextest 0.9.132
}

need_actionlint() {
    if command -v actionlint >/dev/null || need_conda actionlint 1.7.12; then
        return
    fi
    echo "tests/run: actionlint is missing; install it, or install micromamba to get it from conda-forge" >&2
    return 1
}

# Sets $python to an interpreter of the version in .python-version, or of a later one.
need_interpreter() {
    local version
    version=$(cat .python-version)
    if ! python3 -c "import sys; sys.exit(sys.version_info < (${version/./, }))" 2>/dev/null && ! need_conda python "$version"; then
        echo "tests/run: Python $version is missing; install it, or install micromamba to get it from conda-forge" >&2
        return 1
    fi
    # Tasks of other Unix users run it too, and may be unable to follow a link in a home directory.
    python=$(realpath "$(python3 -c 'import sys; print(sys.executable)')")
}

need_python() {
    if ! cmp -s tests/clients/requirements.txt "$venv/requirements.txt"; then
        need_interpreter && "$python" -m venv --clear "$venv" || return
        "$venv/bin/pip" install --quiet -r tests/clients/requirements.txt || return
        cp tests/clients/requirements.txt "$venv"
    fi
    export MESOS_TEST_PYTHON=$venv/bin/python
}

# Debian 12 has promtool only in the package of the server, which would start if it were installed. So it is only unpacked.
need_promtool() {
    local prefix=$target/tools/promtool package=prometheus
    export PATH=$PATH:$prefix/usr/bin
    ! command -v promtool >/dev/null || return 0
    if ! command -v apt-get >/dev/null; then
        echo "tests/run: promtool is missing; install it from Prometheus" >&2
        return 1
    fi
    ! is_root || exclusively apt-get -qq update || return
    if apt-cache show promtool 2>/dev/null | grep -q '^Version:'; then
        package=promtool
    fi
    rm -rf "$prefix"
    mkdir -p "$prefix"
    (cd "$prefix" && apt-get -qq download $package && dpkg-deb --extract ./*.deb .)
}

need_node() {
    local version=26
    if node -e "process.exit(parseInt(process.versions.node) >= $version ? 0 : 1)" 2>/dev/null || need_conda nodejs $version; then
        return
    fi
    echo "tests/run: Node.js $version is missing; install it, or install micromamba to get it from conda-forge" >&2
    return 1
}

need_browser() {
    need_node && need_debian chromium-headless-shell=chromium-headless-shell
}

# The outside programs that the Rust tests start.
need_test_programs() {
    local wanted=(setsid=util-linux ip=iproute2 su=login pgrep=procps curl=curl haproxy=haproxy chattr=e2fsprogs)
    wanted+=(java=default-jre-headless /usr/share/java/zookeeper.jar=libzookeeper-java)
    wanted+=(bsdtar=libarchive-tools xz=xz-utils zip=zip unzip=unzip /usr/share/modules/init/bash=environment-modules)
    wanted+=(mpiexec.hydra=mpich /usr/share/doc/libmpich-dev=libmpich-dev)
    wanted+=(mpiexec.openmpi=openmpi-bin /usr/share/doc/libopenmpi-dev=libopenmpi-dev)
    # The container tests need root. Each starts its own Docker engine and registry.
    if is_root; then
        wanted+=(dockerd=docker.io docker-registry=docker-registry iptables=iptables)
        wanted+=(/usr/lib/cni/bridge=containernetworking-plugins)
        wanted+=(/var/lib/dpkg/info/busybox-static.md5sums=busybox-static)
    fi
    if [ -n "${MESOS_TEST_FULL:-}" ]; then
        wanted+=(qemu-system-x86_64=qemu-system-x86 cpio=cpio debootstrap=debootstrap mke2fs=e2fsprogs)
        wanted+=(rpmbuild=rpm docker-compose=docker-compose)
    fi
    need_debian "${wanted[@]}" && need_python
}

# The programs of the default step `catalogue`. redis-tools has the server's binary too, and starts no system service.
need_catalogue_programs() {
    need_debian unshare=util-linux ip=iproute2 pgrep=procps curl=curl redis-check-rdb=redis-tools \
        java=default-jre-headless /usr/share/java/zookeeper.jar=libzookeeper-java && need_python
}

# The programs of the default step `java`.
need_java() {
    local version=25 present
    present=$(javac --version 2>/dev/null | grep -Eo '[0-9]+' | head -1)
    if [ "${present:-0}" -lt $version ] && ! need_conda openjdk $version; then
        echo "tests/run: JDK $version is missing; install it, or install micromamba to get it from conda-forge" >&2
        return 1
    fi
    need_debian mvn=maven && need_maven mesos-1.11.0 org.apache.mesos:mesos:1.11.0 || return
    local jars=("$target"/tools/mesos-1.11.0/lib/*.jar)
    MESOS_JARS=$(IFS=: && echo "${jars[*]}")
    export MESOS_JARS
}

# Puts Debian's JDK first on PATH, for outside programs that do not run on the latest Java.
need_older_java() {
    export JAVA_HOME=/usr/lib/jvm/default-java
    export PATH=$JAVA_HOME/bin:$PATH
    need_debian /usr/share/doc/default-jdk-headless=default-jdk-headless
}

# Like need_conda, in a script of tests/systems. Without micromamba, it reports the test as skipped and exits.
need_conda_or_skip() { # test, package, version
    local status=0
    need_conda "$2" "$3" || status=$?
    if [ $status = 2 ]; then
        skip "$1" "needs micromamba to install $2"
        exit 0
    fi
    return $status
}

# The same for need_mirror.
need_mirror_or_skip() { # test, 'CONDA SPECS', 'MAVEN COORDINATES'
    if ! command -v micromamba >/dev/null; then
        skip "$1" "needs micromamba"
        exit 0
    fi
    need_mirror "${@:2}"
}

# Runs tests/DIRECTORY/NAME.py in a network namespace that has only loopback. Its processes end with its PID namespace.
# It is root in a user namespace, unless the caller sets needs_root.
cluster_test() { # DIRECTORY/NAME, Python interpreter (default: python3)
    local isolated=(unshare --net --uts --pid --fork --mount-proc --kill-child)
    if [ -z "${needs_root:-}" ]; then
        isolated+=(--map-root-user)
    elif ! is_root; then
        skip "${1/\//::}" "needs root"
        return
    fi
    need_debian unshare=util-linux ip=iproute2 pgrep=procps python3=python3 || return
    if ! "${isolated[@]}" true 2>/dev/null; then
        skip "${1/\//::}" "needs user, PID and network namespaces"
        return
    fi
    # These go last on the module path, so that a test such as dask.py does not hide the library of the same name.
    local start='import runpy, sys; sys.path += ["tests/systems/catalogue", "tests/java", "tests/manual"]; runpy.run_path(sys.argv[1], run_name="__main__")'
    local script=tests/$1.py
    [[ $1 != catalogue/* ]] || script=tests/systems/$1.py
    CONFORMANCE_PROGRAM=${CONFORMANCE_PROGRAM:-$target/debug/mesos} timeout --foreground --signal KILL "${time_limit:-3600}" \
        "${isolated[@]}" "${2:-python3}" -B -P -c "$start" "$script"
}

# What tests/systems/catalogue/public_site.py runs.
need_public_site() {
    need_debian nsenter=util-linux curl=curl openssl=openssl nft=nftables nginx=nginx-light
}

# Installs PyPI packages into an environment of their own, and puts its programs on PATH.
# For a program that does not run on the latest Python, the caller sets needs_older_python, and gets Debian's.
need_pypi() { # name, PACKAGE==VERSION...
    local prefix=$target/tools/$1 python=/usr/bin/python3
    if [ "$(cat "$prefix/installed" 2>/dev/null)" != "${*:2}" ]; then
        if [ -n "${needs_older_python:-}" ]; then
            need_debian /usr/share/doc/python3-venv=python3-venv || return
        else
            need_interpreter || return
        fi
        "$python" -m venv --clear "$prefix" && "$prefix/bin/pip" install --quiet "${@:2}" || return
        echo "${*:2}" >"$prefix/installed"
    fi
    export PATH=$prefix/bin:$PATH
}

# Installs npm packages into $target/tools/NAME/node_modules, and puts their programs on PATH.
need_npm() { # name, PACKAGE@VERSION...
    local prefix=$target/tools/$1
    need_node || return
    if [ "$(cat "$prefix/installed" 2>/dev/null)" != "${*:2}" ]; then
        rm -rf "$prefix"
        mkdir -p "$prefix"
        npm install --prefix "$prefix" --silent --ignore-scripts --no-audit --no-fund --no-update-notifier "${@:2}" || return
        echo "${*:2}" >"$prefix/installed"
    fi
    export PATH=$prefix/node_modules/.bin:$PATH
}

# Builds a Go program, and puts it on PATH. If the Go on PATH is missing or older than the version, conda-forge's replaces it.
need_go_program() { # name, PACKAGE@VERSION, least version of Go
    local prefix=$target/tools/$1 present
    export GOTOOLCHAIN=local CGO_ENABLED=0
    present=$(go env GOVERSION 2>/dev/null) || true
    if ! printf '%s\n' "go$3" "$present" | sort --version-sort --check=quiet; then
        need_conda go-nocgo "$3" || return
    fi
    # Telemetry can only be turned off in the configuration directory, so use one of our own, with the user's other settings.
    GOENV=$(go env GOENV)
    export GOENV XDG_CONFIG_HOME=$target/tools/go-config
    go telemetry off || return
    if [ "$(cat "$prefix/installed" 2>/dev/null)" != "$2" ]; then
        GOBIN=$prefix/bin go install "$2" || return
        echo "$2" >"$prefix/installed"
    fi
    export PATH=$prefix/bin:$PATH
}
