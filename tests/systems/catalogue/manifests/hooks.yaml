apiVersion: v1
kind: Pod
metadata: { name: hooks }
spec:
  terminationGracePeriodSeconds: 30
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'trap "echo terminated; exit" TERM; sleep 600 & wait']
      lifecycle:
        postStart: { exec: { command: [sh, -c, 'sleep 1; echo started >/proc/1/fd/1'] } }
        preStop: { exec: { command: [sh, -c, 'sleep 1; echo stopping >/proc/1/fd/1'] } }
