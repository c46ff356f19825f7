apiVersion: v1
kind: Pod
metadata: { name: security-context }
spec:
  terminationGracePeriodSeconds: 2
  securityContext: { runAsNonRoot: true, runAsUser: 1200, runAsGroup: 3400, fsGroup: 5600, supplementalGroups: [7800] }
  volumes: [{ name: data, emptyDir: {} }]
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'sleep 600']
      securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true }
      volumeMounts: [{ name: data, mountPath: /data }]
