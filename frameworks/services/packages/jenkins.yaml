name: jenkins
package:
  version: "1.1.0"
  description: The Jenkins automation server
  tags: [ci, automation]
  tested: Untested. It is written from Jenkins' documentation, and has never run with a Jenkins server.
  notes: |
    Open http://ADDRESS, where `mesos service endpoints jenkins` prints the address.
    `mesos service logs jenkins` shows the first administrator's password until you have finished the setup.
    Jenkins has one controller, so do not scale it. Its volume holds all jobs and builds: back it up, because `replace` starts empty.
    Builds run on the controller until you add agents in Jenkins. Inbound agents connect to the port `agents`, or by WebSocket.
    Agents install only Java. Put jenkins.war into /usr/share/jenkins on them, or set `path`, `url` or `image`, which need their own Java.
    This package has no options for TLS or backups.

options:
  java: { type: string, default: "21", description: "The version of Java to install. If you set it, PATH is not searched." }
  cpus: { type: number, default: 1, minimum: 0.01, description: CPUs of the controller }
  mem: { type: integer, default: 2048, minimum: 512, description: Memory of the controller in MiB. Half of it is the Java heap. }
  disk: { type: integer, default: 4096, minimum: 1024, description: Size of the volume for JENKINS_HOME in MiB }
  java_options: { type: string, default: "", description: Further options for the JVM }
  config: { type: map, default: {}, description: Java system properties of Jenkins }

program:
  needs: [java]
  conda: ["openjdk={{ options.java }}"]

services:
  controller:
    stateful: true
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ options.disk }}"
    ports: [http, agents]
    kill_grace: 60s
    env:
      JAVA_OPTIONS: "-Xmx{{ service.mem // 2 }}m -XX:+ExitOnOutOfMemoryError {{ options.java_options }}"
    command: |
      # The default places are those of the official image, and of the packages for Debian and Red Hat.
      set -- /usr/share/jenkins /usr/share/java
      if [ -n "${SERVICE_PROGRAM:-}" ] && [ "$SERVICE_SOURCE" != installed ]; then set -- "$SERVICE_PROGRAM"; fi
      for directory; do
        [ -f "$directory/jenkins.war" ] || continue
        export JENKINS_HOME="$SERVICE_DATA/home"
        # With this lifecycle, a restart from Jenkins' pages ends the task, and the scheduler starts it again.
        exec java $JAVA_OPTIONS -Djava.awt.headless=true -Dhudson.lifecycle=hudson.lifecycle.ExitLifecycle \
          -Djenkins.model.Jenkins.slaveAgentPort="$PORT_AGENTS" -Djenkins.model.Jenkins.slaveAgentPortEnforce=true \
          {% for key, value in options.config|items %}
          -D{{ key }}={{ value }} \
          {% endfor %}
          -jar "$directory/jenkins.war" --httpPort="$PORT_HTTP" --webroot="$PWD/war"
      done
      echo "cannot find jenkins.war in $*; set the option path to its directory, or set url or image" >&2
      exit 1
    # Jenkins answers 503 while it starts.
    ready: { http: /login }
