{{- if not .Values.serviceAccount.name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "doyen.name" . }}
  labels: {{- include "doyen.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- if and .Values.rbac.create (not (.Values.drivers).namespace) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "doyen.name" . }}
  labels: {{- include "doyen.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create, get, list, watch, patch, delete]
  # A driver that stops deletes its objects of these kinds by label.
  - apiGroups: [""]
    resources: [pods, services, configmaps, persistentvolumeclaims]
    verbs: [create, get, list, watch, patch, delete, deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "doyen.name" . }}
  labels: {{- include "doyen.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "doyen.name" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "doyen.serviceAccount" . }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
