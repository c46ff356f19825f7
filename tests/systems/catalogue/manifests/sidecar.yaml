apiVersion: batch/v1
kind: Job
metadata: { name: sidecar }
spec:
  template:
    metadata: { labels: { app: sidecar } }
    spec:
      terminationGracePeriodSeconds: 2
      restartPolicy: Never
      volumes: [{ name: data, emptyDir: {} }]
      initContainers:
        - name: shipper
          image: busybox:1
          command: [sh, -c, 'trap "cat /data/log; exit 1" TERM; sleep 2; touch /data/log; sleep 600 & wait']
          restartPolicy: Always
          startupProbe: { exec: { command: [test, -e, /data/log] }, periodSeconds: 1, timeoutSeconds: 20, failureThreshold: 60 }
          volumeMounts: [{ name: data, mountPath: /data }]
      containers:
        - name: main
          image: busybox:1
          command: [sh, -c, 'test -e /data/log && echo worked >/data/log']
          volumeMounts: [{ name: data, mountPath: /data }]
