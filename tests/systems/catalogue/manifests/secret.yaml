apiVersion: v1
kind: Secret
metadata: { name: secret }
stringData: { pin: "4711" }
---
apiVersion: v1
kind: Pod
metadata: { name: secret }
spec:
  terminationGracePeriodSeconds: 2
  volumes:
    - name: data
      projected:
        sources: [{ secret: { name: secret, items: [{ key: pin, path: bank/pin, mode: 0400 }] } }]
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'sleep 600']
      env: [{ name: PIN, valueFrom: { secretKeyRef: { name: secret, key: pin } } }]
      volumeMounts: [{ name: data, mountPath: /data }]
