# Two tiers, which never share a host. GET /cgi-bin/sign?NAME adds a name, and lists all.
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: redis }
spec:
  serviceName: members
  selector: { matchLabels: { app: redis } }
  template:
    metadata: { labels: { app: redis } }
    spec:
      containers:
        - name: redis
          image: redis:7
          command: [redis-server, --dir, /data, --appendonly, "yes", --appendfsync, always, --protected-mode, "no"]
          readinessProbe: { tcpSocket: { port: 6379 }, periodSeconds: 2 }
          volumeMounts: [{ name: data, mountPath: /data }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 64Mi } } }
---
apiVersion: v1
kind: Service
metadata: { name: redis-leader }
spec: { selector: { app: redis }, ports: [{ name: client, port: 6379 }] }
---
apiVersion: v1
kind: Service
metadata: { name: members }
spec: { clusterIP: None, selector: { app: redis }, ports: [{ name: client, port: 6379 }] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: frontend }
spec:
  selector: { matchLabels: { app: frontend } }
  template:
    metadata: { labels: { app: frontend } }
    spec:
      terminationGracePeriodSeconds: 2
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: redis } } }
      volumes: [{ name: www, emptyDir: {} }]
      containers:
        - name: web
          image: redis:7
          volumeMounts: [{ name: www, mountPath: /www }]
          command:
            - sh
            - -ec
            - |
              mkdir -p /www/cgi-bin
              cat >/www/cgi-bin/sign <<'END'
              #!/bin/sh
              # Without -e, redis-cli succeeds after an error reply such as LOADING.
              if redis-cli -e -h redis-leader sadd guests "$QUERY_STRING" >/dev/null &&
                  guests=`redis-cli -e -h redis-leader sort guests alpha`; then
                  printf 'Content-Type: text/plain\r\n\r\n%s\n' "$guests"
              else
                  printf 'Status: 503 Service Unavailable\r\n\r\n'
              fi
              END
              chmod +x /www/cgi-bin/sign
              exec httpd -f -p 8080 -h /www
---
apiVersion: v1
kind: Service
metadata: { name: frontend }
spec: { type: NodePort, selector: { app: frontend }, ports: [{ port: 80, targetPort: 8080, nodePort: 30088 }] }
