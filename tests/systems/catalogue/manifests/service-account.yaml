apiVersion: v1
kind: ServiceAccount
metadata: { name: robot }
---
apiVersion: v1
kind: Pod
metadata: { name: service-account }
spec:
  terminationGracePeriodSeconds: 2
  serviceAccountName: robot
  imagePullSecrets: [{ name: absent }]
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'sleep 600']
