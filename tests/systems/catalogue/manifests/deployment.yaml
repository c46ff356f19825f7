apiVersion: apps/v1
kind: Deployment
metadata: { name: rolling }
spec:
  replicas: 2
  selector: { matchLabels: { app: rolling } }
  template:
    metadata: { labels: { app: rolling } }
    spec:
      terminationGracePeriodSeconds: 2
      nodeSelector: { kubernetes.io/os: linux }
      containers:
        - name: main
          image: busybox:1
          command: [sh, -c, 'echo $VERSION; sleep 600']
          env: [{ name: VERSION, value: one }]
