{{- if (.Values.networkPolicy).enabled }}
{{- $policy := .Values.networkPolicy }}
{{- $drivers := (.Values.drivers).namespace }}
{{- if not (or $drivers $policy.workers (hasPrefix "local" .Values.spark.master)) }}
{{- fail "the NetworkPolicy would cut off Spark's workers: set drivers.namespace or networkPolicy.workers" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "doyen.name" . }}
  labels: {{- include "doyen.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "doyen.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 8090
        {{- if (.Values.sparkUi).enabled }}
        - port: 8095
        {{- end }}
        {{- if .Values.connect.enabled }}
        - port: 15002
        {{- end }}
      {{- with $policy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    # All ports: each driver in a server's pod has its own.
    - from:
        - podSelector:
            matchLabels: {{- include "doyen.selector" . | nindent 14 }}
        {{- with $policy.workers }}{{ toYaml . | nindent 8 }}{{ end }}
{{- if $drivers }}
    - ports: [{ port: 2552 }, { port: 2553 }]
      from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: {{ quote $drivers }} }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "doyen.name" . }}
  namespace: {{ quote $drivers }}
  labels: {{- include "doyen.labels" . | nindent 4 }}
spec:
  podSelector:
    matchExpressions: [{ key: spark-role, operator: Exists }]
  policyTypes: [Ingress]
  ingress:
    # All ports: libraries for distributed training open their own.
    - from: [{ podSelector: {} }]
    - ports: [{ port: 15100 }]
      from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: {{ quote .Release.Namespace }} }
          podSelector:
            matchLabels: {{- include "doyen.selector" . | nindent 14 }}
{{- end }}
{{- end }}
