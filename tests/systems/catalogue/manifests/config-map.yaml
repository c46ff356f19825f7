apiVersion: v1
kind: ConfigMap
metadata: { name: config-map }
data:
  level: info
  start: |
    #!/bin/sh
    trap exit USR1
    sleep 600 & wait
---
apiVersion: v1
kind: Pod
metadata: { name: config-map }
spec:
  terminationGracePeriodSeconds: 2
  volumes:
    - { name: data, configMap: { name: config-map, defaultMode: 0755 } }
    - { name: cache, emptyDir: {} }
  containers:
    - name: main
      image: busybox:1
      command: [/data/start]
      volumeMounts:
        - { name: data, mountPath: /data }
        - { name: data, mountPath: /etc/level, subPath: level }
        - { name: cache, mountPath: /data/cache }
