apiVersion: v1
kind: Service
metadata:
  name: {{ include "doyen.name" . }}
  labels: {{- include "doyen.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "doyen.selector" . | nindent 4 }}
  ports:
    - { name: http, port: {{ .Values.service.port }}, targetPort: http }
    {{- if (.Values.sparkUi).enabled }}
    - { name: spark-ui, port: 8095, targetPort: spark-ui }
    {{- end }}
    {{- if .Values.connect.enabled }}
    - { name: connect, port: 15002, targetPort: connect }
    {{- end }}
---
# Gives each server its stable name. Servers become ready only after they have found each other.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "doyen.name" . }}-peers
  labels: {{- include "doyen.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "doyen.selector" . | nindent 4 }}
  ports:
    - { name: cluster, port: 2552, targetPort: cluster }
    - { name: staging, port: 2553, targetPort: staging }
