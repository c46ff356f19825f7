apiVersion: v1
kind: ConfigMap
metadata: { name: probes }
data: { httpd.conf: "/:probe:open" }
---
apiVersion: v1
kind: Pod
metadata: { name: probes }
spec:
  terminationGracePeriodSeconds: 2
  volumes: [{ name: data, configMap: { name: probes } }]
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'touch /alive /index.html; exec httpd -f -p 8080 -c /data/httpd.conf']
      volumeMounts: [{ name: data, mountPath: /data }]
      startupProbe: { tcpSocket: { port: 8080 }, periodSeconds: 1, failureThreshold: 60 }
      livenessProbe: { exec: { command: [test, -e, /alive] }, periodSeconds: 2, timeoutSeconds: 20 }
      readinessProbe:
        httpGet: { port: 8080, httpHeaders: [{ name: Authorization, value: Basic cHJvYmU6b3Blbg== }] }
