apiVersion: v1
kind: Pod
metadata: { name: shell }
spec:
  terminationGracePeriodSeconds: 2
  restartPolicy: Never
  containers:
    - name: main
      image: busybox:1
      command: [sh]
      stdin: true
      tty: true
