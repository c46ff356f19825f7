apiVersion: v1
kind: Pod
metadata: { name: capabilities }
spec:
  terminationGracePeriodSeconds: 2
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'sleep 600']
      securityContext: { capabilities: { drop: [ALL], add: [NET_ADMIN] } }
