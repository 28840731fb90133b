# Merges the reports of simulation-shards.yaml. The Job fails unless the whole run passed.
apiVersion: batch/v1
kind: Job
metadata:
  name: doyen-sim-merge
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: merge
          image: doyen:0.1.0
          workingDir: /reports
          command:
            - sh
            - -c
            - |
              doyen-sim merge shard-* --report merged
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: reports, mountPath: /reports }
      volumes:
        - name: reports
          persistentVolumeClaim: { claimName: doyen-sim-reports }
