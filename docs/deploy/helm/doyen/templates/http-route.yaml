{{- include "doyen.checkHosts" (list . "httpRoute") }}
{{- $route := .Values.httpRoute | default dict }}
{{- if $route.host }}
{{- $name := include "doyen.name" . }}
{{- if not $route.parentRefs }}
{{- fail "set httpRoute.parentRefs to your Gateway and its HTTPS listener" }}
{{- end }}
{{- range $route.parentRefs }}
{{- if not (or .sectionName .port) }}
{{- fail "name the HTTPS listener as sectionName in httpRoute.parentRefs: otherwise plain HTTP would take logins too" }}
{{- end }}
{{- end }}
{{- $api := dict "name" $name "host" $route.host "port" .Values.service.port }}
{{- $ui := dict "name" (printf "%s-spark-ui" $name) "host" $route.sparkUiHost "port" 8095 }}
{{- range list $api $ui }}
{{- if .host }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ .name }}
  labels: {{- include "doyen.labels" $ | nindent 4 }}
  {{- with $route.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  parentRefs: {{ toJson $route.parentRefs }}
  hostnames: [{{ quote .host }}]
  rules:
    - matches: [{ path: { type: PathPrefix, value: / } }]
      backendRefs: [{ name: {{ $name }}, port: {{ .port }} }]
      # No limit: servers have their own. The default is the implementation's, and would cut off uploads and logs.
      timeouts: { request: 0s }
{{- end }}
{{- end }}
{{- if .Values.tls.secretName }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "doyen.labels" . | nindent 4 }}
spec:
  targetRefs: [{ group: "", kind: Service, name: {{ $name }} }]
  validation:
    hostname: {{ $name }}.{{ .Release.Namespace }}.svc
    caCertificateRefs:
      - group: ""
        kind: ConfigMap
        name: {{ required "with tls.secretName, the Gateway needs its authority: set httpRoute.caConfigMapName" $route.caConfigMapName | quote }}
{{- end }}
{{- end }}
