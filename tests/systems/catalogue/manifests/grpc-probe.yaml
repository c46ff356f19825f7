apiVersion: v1
kind: Pod
metadata: { name: grpc-probe }
spec:
  terminationGracePeriodSeconds: 2
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'sleep 600']
      livenessProbe: { grpc: { port: 9000 } }
