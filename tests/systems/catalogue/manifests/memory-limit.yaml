apiVersion: v1
kind: Pod
metadata: { name: memory-limit }
spec:
  terminationGracePeriodSeconds: 2
  restartPolicy: Never
  containers:
    - name: main
      image: busybox:1
      command: [dd, if=/dev/zero, of=/dev/null, bs=200M, count=1]
      resources: { requests: { memory: 32Mi }, limits: { memory: 48Mi } }
