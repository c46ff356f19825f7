apiVersion: apps/v1
kind: Deployment
metadata: { name: busy }
spec:
  selector: { matchLabels: { app: busy } }
  template:
    metadata: { labels: { app: busy } }
    spec:
      terminationGracePeriodSeconds: 2
      containers:
        - name: main
          image: busybox:1
          command: [sh, -c, 'while true; do seq 100000 >/dev/null; sleep 0.2; done']
          resources: { requests: { cpu: 10m } }
---
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
metadata: { name: busy }
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: busy }
  maxReplicas: 2
  targetCPUUtilizationPercentage: 10
