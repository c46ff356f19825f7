apiVersion: v1
kind: Pod
metadata: { name: shared-processes }
spec:
  terminationGracePeriodSeconds: 2
  shareProcessNamespace: true
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'sleep 600']
    - name: debug
      image: busybox:1
      command: [sh, -c, 'sleep 600']
