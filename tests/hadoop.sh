# Installs Hadoop from Maven, and puts its commands on PATH. Sourced from the repository's root.
# shellcheck shell=bash
source tests/tools.sh

reserve_tool hadoop
version=3.4.1
need_debian java=default-jre-headless mvn=maven curl=curl unzip=unzip /usr/share/java/zookeeper.jar=libzookeeper-java
# Without the last artifact, Maven picks an older version of it than Hadoop ships. The examples are only jobs, so their
# version need not be the cluster's.
need_maven hadoop-$version org.apache.hadoop:hadoop-{common,hdfs,hdfs-client}:$version org.apache.hadoop:hadoop-hdfs:$version:jar:tests \
    org.apache.hadoop:hadoop-{yarn-server-{resourcemanager,nodemanager,timelineservice},mapreduce-client-{app,jobclient}}:$version \
    org.apache.hadoop:hadoop-mapreduce-examples:3.3.6 com.fasterxml.jackson.core:jackson-core:2.12.7

home=$target/tools/hadoop-$version
export HADOOP_EXAMPLES=$home/examples.jar
if [ -e "$home/lib/hadoop-hdfs-$version-tests.jar" ]; then
    # The daemons need their web pages, which Maven has only in the jar of the tests.
    unzip -q -o "$home/lib/hadoop-hdfs-$version-tests.jar" 'webapps/*' -d "$home/web"
    rm "$home/lib/hadoop-hdfs-$version-tests.jar"
    mv "$home"/lib/hadoop-mapreduce-examples-*.jar "$HADOOP_EXAMPLES"
fi

# Maven has only the jars. This script stands in for those of Hadoop's distribution, and reads the same variables.
mkdir -p "$home/bin"
cat >"$home/bin/hdfs" <<'SCRIPT'
#!/bin/sh
home=$(dirname "$0")/..
class_path="$HADOOP_CONF_DIR:$home/web:$home/lib/*"
case $1 in
journalnode) class=hdfs.qjournal.server.JournalNode ;;
namenode) class=hdfs.server.namenode.NameNode ;;
datanode) class=hdfs.server.datanode.DataNode ;;
zkfc) class=hdfs.tools.DFSZKFailoverController ;;
dfsadmin) class=hdfs.tools.DFSAdmin ;;
fs) class=fs.FsShell ;;
resourcemanager) class=yarn.server.resourcemanager.ResourceManager ;;
nodemanager) class=yarn.server.nodemanager.NodeManager ;;
jar) class=util.RunJar ;;
classpath) echo "$class_path" && exit ;;
*) echo "unknown command $1" >&2 && exit 1 ;;
esac
shift
exec java "-Xmx${HADOOP_HEAPSIZE_MAX:-256m}" $HADOOP_OPTS --add-opens java.base/java.lang=ALL-UNNAMED \
    -cp "$class_path" "org.apache.hadoop.$class" "$@"
SCRIPT
chmod +x "$home/bin/hdfs"
ln -sf hdfs "$home/bin/hadoop"
ln -sf hdfs "$home/bin/yarn"
export PATH=$home/bin:$PATH
