apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "doyen.name" . }}
  labels: {{- include "doyen.labels" . | nindent 4 }}
data:
  doyen.conf: |
    {{- include "doyen.config" . | nindent 4 }}
