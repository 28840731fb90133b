{{- with $namespace := (.Values.drivers).namespace }}
{{- $name := include "doyen.name" $ }}
{{- $driver := printf "%s-driver" $name }}
{{- if not $.Values.drivers.existingNamespace }}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ quote $namespace }}
  labels:
    {{- include "doyen.labels" $ | nindent 4 }}
    # Jobs can create pods here. A privileged one could read the Secrets of any pod on its node.
    pod-security.kubernetes.io/enforce: restricted
  annotations:
    # It may hold the jobs' own Secrets and volumes.
    helm.sh/resource-policy: keep
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $driver }}
  namespace: {{ quote $namespace }}
  labels: {{- include "doyen.labels" $ | nindent 4 }}
  {{- with $.Values.drivers.serviceAccountAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote $namespace }}
  labels: {{- include "doyen.labels" $ | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [pods, services, configmaps, secrets, persistentvolumeclaims]
    verbs: [create, get, list, watch, patch, delete]
  # Spark 4.3 submits one with each driver.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [create, get, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $driver }}
  namespace: {{ quote $namespace }}
  labels: {{- include "doyen.labels" $ | nindent 4 }}
rules:
  # A driver that stops deletes its objects by label.
  - apiGroups: [""]
    resources: [pods, configmaps, persistentvolumeclaims]
    verbs: [create, get, list, watch, patch, delete, deletecollection]
  # It may write none: a Service's externalIPs could divert the servers' connections to a job.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, delete, deletecollection]
{{- range $role, $account := dict
  $name (list (include "doyen.serviceAccount" $) $.Release.Namespace)
  $driver (list $driver $namespace) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $role }}
  namespace: {{ quote $namespace }}
  labels: {{- include "doyen.labels" $ | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $role }} }
subjects:
  - { kind: ServiceAccount, name: {{ first $account | quote }}, namespace: {{ last $account | quote }} }
{{- end }}
{{- end }}
