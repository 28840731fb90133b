{{- $name := include "doyen.name" . }}
{{- $secrets := include "doyen.secretSources" . }}
{{- $master := include "doyen.master" . }}
{{- $security := .Values.podSecurityContext }}
{{- if and $security .Values.openShift }}
{{- $security = omit $security "runAsUser" "runAsGroup" "fsGroup" }}
{{- end }}
{{- $annotations := dict }}
{{- if (.Values.drivers).namespace }}
{{- /* Only then does an eviction end no context. */}}
{{- $_ := set $annotations "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "tmp,data" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "doyen.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-peers
  # A server that cannot start must not hold back the others. Updates still go one at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "doyen.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "doyen.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        # Servers do not reload their configuration.
        checksum/config: {{ include "doyen.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations | default dict | mergeOverwrite $annotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ include "doyen.serviceAccount" . }}
      # Jobs can read the token, so it is mounted only where Spark needs it.
      automountServiceAccountToken: {{ or .Values.rbac.create (hasPrefix "k8s://" $master) }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 40 }}
      securityContext: {{- toYaml $security | nindent 8 }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "affinity" }}
      {{- with index $.Values $key }}
      {{ $key }}: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- if not .Values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "doyen.selector" . | nindent 20 }}
      {{- end }}
      containers:
        - name: doyen
          image: {{ printf "%s:%s" (required "set image.repository to where you pushed the image" .Values.image.repository) (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [doyen, server, --log-format, json, --config, /etc/doyen/config/doyen.conf]
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            {{- if regexMatch "^k8s://(https://)?kubernetes\\.default($|[.:/])" .Values.spark.master }}
            # In client mode, this pod then owns the executors of its contexts, which end with it.
            - name: DOYEN_POD
              value: {{ printf "%s/$(POD_NAME)" .Release.Namespace | quote }}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: http, containerPort: 8090 }
            - { name: cluster, containerPort: 2552 }
            - { name: staging, containerPort: 2553 }
            {{- if (.Values.sparkUi).enabled }}
            - { name: spark-ui, containerPort: 8095 }
            {{- end }}
            {{- if .Values.connect.enabled }}
            - { name: connect, containerPort: 15002 }
            {{- end }}
          startupProbe:
            {{- include "doyen.probe" (list . "startup" "/livez" (dict "periodSeconds" 2 "failureThreshold" 60)) | nindent 12 }}
          # Not /readyz: a server that is not ready recovers by itself, and a restart ends its drivers.
          livenessProbe:
            {{- include "doyen.probe" (list . "liveness" "/livez" (dict "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 6)) | nindent 12 }}
          readinessProbe:
            {{- include "doyen.probe" (list . "readiness" "/readyz" (dict "periodSeconds" 2 "timeoutSeconds" 2 "failureThreshold" 2)) | nindent 12 }}
          # Keeps serving until the Service has stopped sending requests here.
          lifecycle:
            {{- if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
            # On a starved node, starting a program can use up the grace period.
            preStop: { sleep: { seconds: 5 } }
            {{- else }}
            preStop: { exec: { command: [sleep, "5"] } }
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/doyen/config, readOnly: true }
            - { name: data, mountPath: /var/lib/doyen }
            - { name: tmp, mountPath: /tmp }
            # Kerberos keeps its replay cache there.
            - { name: tmp, mountPath: /var/tmp }
            {{- if $secrets }}
            - { name: secrets, mountPath: /etc/doyen/secrets, readOnly: true }
            {{- end }}
            {{- if eq .Values.binaryStore "volume" }}
            - { name: binaries, mountPath: /var/lib/doyen-binaries }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - { name: config, configMap: { name: {{ $name }} } }
        - { name: tmp, emptyDir: {} }
        {{- if not .Values.persistence.enabled }}
        - { name: data, emptyDir: {} }
        {{- end }}
        {{- if $secrets }}
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources: {{- $secrets | trim | nindent 14 }}
        {{- end }}
        {{- if eq .Values.binaryStore "volume" }}
        - name: binaries
          persistentVolumeClaim:
            claimName: {{ required "set volume.claimName" .Values.volume.claimName | quote }}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ quote .Values.persistence.size }} } }
  {{- end }}
