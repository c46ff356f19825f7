# Fills the mirror with Hadoop, and puts its client on PATH. Sourced from the repository's root.
# shellcheck shell=bash
source tests/tools.sh

reserve_tool hadoop
version=3.4.1
need_older_java
need_debian mvn=maven curl=curl /usr/share/java/zookeeper.jar=libzookeeper-java
artifacts=$(sed -n "/^  maven:/,/^  version_command:/{ s/{{ options.version }}/$version/; s/\"//g; s/^    - //p }" \
    frameworks/services/packages/hdfs.yaml | xargs)
need_mirror_or_skip systems::hadoop 'openjdk=17 curl=8' "$artifacts"
# The examples are only jobs, so their version need not be the cluster's.
# shellcheck disable=SC2086
need_maven hadoop-client-$version $artifacts org.apache.hadoop:hadoop-mapreduce-examples:3.3.6

home=$target/tools/hadoop-client-$version
export HADOOP_EXAMPLES=$home/examples.jar
if [ ! -e "$HADOOP_EXAMPLES" ]; then
    rm "$home/lib/hadoop-hdfs-$version-tests.jar"
    mv "$home"/lib/hadoop-mapreduce-examples-*.jar "$HADOOP_EXAMPLES"
fi

# Maven has only the jars. This script stands in for the client of Hadoop's distribution.
mkdir -p "$home/bin"
cat >"$home/bin/hadoop" <<'SCRIPT'
#!/bin/sh
case $1 in
fs) main=org.apache.hadoop.fs.FsShell ;;
jar) main=org.apache.hadoop.util.RunJar ;;
*) main=$1 ;;
esac
shift
exec java -Xmx256m $HADOOP_OPTS --add-opens java.base/java.lang=ALL-UNNAMED \
    -cp "$HADOOP_CONF_DIR:$(dirname "$0")/../lib/*" "$main" "$@"
SCRIPT
chmod +x "$home/bin/hadoop"
export PATH=$home/bin:$PATH
