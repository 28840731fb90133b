# Simulates a million seeds of site.conf in 50 pods. Set `image` to your Doyen image.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: doyen-sim-reports
spec:
  accessModes: [ReadWriteMany]
  resources:
    requests: { storage: 1Gi }
---
apiVersion: batch/v1
kind: Job
metadata:
  name: doyen-sim-shards
spec:
  completionMode: Indexed
  completions: 50
  parallelism: 50
  backoffLimitPerIndex: 2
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
        - name: shard
          image: doyen:0.1.0
          workingDir: /reports
          env:
            - { name: CONFIG, value: /etc/doyen/site.conf }
            - { name: SEEDS, value: "0..1000000" }
            - { name: SHARDS, value: "50" } # as `completions`
          # A pod succeeds if it wrote a report, so only lost work is retried. Merging gives the verdict.
          command:
            - sh
            - -c
            - |
              shard=$((JOB_COMPLETION_INDEX + 1))
              rm -rf "shard-$shard"
              doyen-sim run --config "$CONFIG" --seeds "$SEEDS" --shard "$shard/$SHARDS" \
                --report "shard-$shard" || test -f "shard-$shard/summary.json"
          resources:
            limits: { cpu: "2", memory: 1Gi } # one thread for each CPU
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /etc/doyen }
            - { name: reports, mountPath: /reports }
      volumes:
        - name: config
          secret: { secretName: doyen-sim-config }
        - name: reports
          persistentVolumeClaim: { claimName: doyen-sim-reports }
