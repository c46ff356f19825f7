apiVersion: v1
kind: Service
metadata: { name: public }
spec:
  type: NodePort
  selector: { app: public }
  ports: [{ port: 80, targetPort: 8080 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: public }
spec:
  selector: { matchLabels: { app: public } }
  template:
    metadata: { labels: { app: public } }
    spec:
      terminationGracePeriodSeconds: 2
      containers:
        - name: main
          image: busybox:1
          command: [sh, -c, 'hostname >/index.html; exec httpd -f -p 8080']
