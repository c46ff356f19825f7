apiVersion: v1
kind: Pod
metadata: { name: init-container }
spec:
  terminationGracePeriodSeconds: 2
  restartPolicy: Never
  volumes: [{ name: data, emptyDir: {} }]
  initContainers:
    - name: prepare
      image: busybox:1
      command: [sh, -c, 'sleep 1; echo prepared >/data/note']
      volumeMounts: [{ name: data, mountPath: /data }]
  containers:
    - name: main
      image: busybox:1
      command: [cat, /data/note]
      volumeMounts: [{ name: data, mountPath: /data }]
