apiVersion: batch/v1
kind: CronJob
metadata: { name: minutely }
spec:
  schedule: "* * * * *"
  jobTemplate:
    spec:
      completionMode: Indexed
      completions: 2
      template:
        metadata: { labels: { app: minutely } }
        spec:
          terminationGracePeriodSeconds: 2
          restartPolicy: Never
          containers:
            - name: main
              image: busybox:1
              command: [sh, -c, 'echo part-$JOB_COMPLETION_INDEX']
