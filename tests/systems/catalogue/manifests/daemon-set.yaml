apiVersion: apps/v1
kind: DaemonSet
metadata: { name: exporter }
spec:
  selector: { matchLabels: { app: exporter } }
  template:
    metadata: { labels: { app: exporter } }
    spec:
      terminationGracePeriodSeconds: 2
      hostNetwork: true
      volumes: [{ name: data, hostPath: { path: /var/lib/mesos/exporter, type: DirectoryOrCreate } }]
      containers:
        - name: main
          image: busybox:1
          command: [sh, -c, 'hostname >/data/index.html; exec httpd -f -p 9100 -h /data']
          ports: [{ containerPort: 9100 }]
          volumeMounts: [{ name: data, mountPath: /data }]
