apiVersion: v1
kind: Service
metadata: { name: backend }
spec:
  selector: { app: backend }
  ports: [{ port: 80, targetPort: 8080 }]
---
apiVersion: v1
kind: Pod
metadata: { name: backend, labels: { app: backend } }
spec:
  terminationGracePeriodSeconds: 2
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'hostname >/index.html; exec httpd -f -p 8080']
---
apiVersion: v1
kind: Pod
metadata: { name: caller }
spec:
  terminationGracePeriodSeconds: 2
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'sleep 600']
