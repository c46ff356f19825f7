apiVersion: v1
kind: Pod
metadata: { name: termination-message }
spec:
  terminationGracePeriodSeconds: 2
  restartPolicy: Never
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'printf "no such table" >/dev/termination-log; exit 3']
