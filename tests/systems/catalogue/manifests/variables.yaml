apiVersion: v1
kind: ConfigMap
metadata: { name: variables }
data: { COLOUR: green }
---
apiVersion: v1
kind: Pod
metadata: { name: variables }
spec:
  terminationGracePeriodSeconds: 2
  restartPolicy: Never
  containers:
    - name: main
      image: busybox:1
      command: [echo]
      args: [$(SENTENCE), $$(COLOUR)]
      envFrom: [{ configMapRef: { name: variables } }]
      env:
        - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        - { name: SENTENCE, value: $(POD) is $(COLOUR) }
