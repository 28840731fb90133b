apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "doyen.name" . }}
  labels: {{- include "doyen.labels" . | nindent 4 }}
data:
  {{- if (.Values.drivers).namespace }}
  {{- range $role := list "driver" "executor" }}
  {{ $role }}.yaml: |
    {{- include "doyen.sparkPod" (list $ $role) | nindent 4 }}
  {{- end }}
  {{- end }}
  doyen.conf: |
    {{- include "doyen.config" . | nindent 4 }}
