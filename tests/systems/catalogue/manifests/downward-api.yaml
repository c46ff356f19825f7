apiVersion: v1
kind: Pod
metadata: { name: downward-api, labels: { stage: test } }
spec:
  terminationGracePeriodSeconds: 2
  volumes:
    - name: data
      downwardAPI:
        items:
          - { path: labels, fieldRef: { fieldPath: metadata.labels } }
          - { path: cpu, resourceFieldRef: { containerName: main, resource: limits.cpu, divisor: 1m } }
  containers:
    - name: main
      image: busybox:1
      command: [sh, -c, 'sleep 600']
      resources: { limits: { cpu: 250m, memory: 64Mi } }
      env: [{ name: MEMORY, valueFrom: { resourceFieldRef: { resource: limits.memory } } }]
      volumeMounts: [{ name: data, mountPath: /data }]
