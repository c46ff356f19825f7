apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: claim }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 16Mi } } }
---
apiVersion: v1
kind: Pod
metadata: { name: claim }
spec:
  terminationGracePeriodSeconds: 2
  securityContext: { runAsUser: 1200, fsGroup: 5600 }
  volumes: [{ name: data, persistentVolumeClaim: { claimName: claim } }]
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'sleep 600']
      volumeMounts: [{ name: data, mountPath: /data }]
