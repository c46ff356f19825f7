apiVersion: v1
kind: Pod
metadata: { name: two-containers }
spec:
  terminationGracePeriodSeconds: 2
  volumes: [{ name: data, emptyDir: {} }]
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'sleep 600']
      volumeMounts: [{ name: data, mountPath: /data }]
    - name: server
      image: busybox:1
      command: [httpd, -f, -p, "127.0.0.1:8080", -h, /data]
      volumeMounts: [{ name: data, mountPath: /data }]
