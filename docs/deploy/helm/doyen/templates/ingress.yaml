{{- $ingress := .Values.ingress | default dict }}
{{- $name := include "doyen.name" . }}
{{- include "doyen.checkHosts" (list . "ingress") }}
{{- /* Servers stream uploads, limit their size themselves, and answer once they are stored. The UI's paths hold passes. */}}
{{- $api := dict "name" $name "port" "http" "host" $ingress.host "annotations" $ingress.annotations
  "nginx" (dict "proxy-body-size" "0" "proxy-request-buffering" "off" "proxy-read-timeout" "1800") }}
{{- $ui := dict "name" (printf "%s-spark-ui" $name) "port" "spark-ui" "host" $ingress.sparkUiHost
  "annotations" $ingress.sparkUiAnnotations "nginx" (dict "enable-access-log" "false") }}
{{- range list $api $ui }}
{{- if .host }}
{{- $annotations := dict }}
{{- range $key, $value := set .nginx "backend-protocol" (ternary "HTTP" "HTTPS" (empty $.Values.tls.secretName)) }}
{{- $_ := set $annotations (printf "nginx.ingress.kubernetes.io/%s" $key) $value }}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ .name }}
  labels: {{- include "doyen.labels" $ | nindent 4 }}
  annotations: {{- .annotations | default dict | mergeOverwrite $annotations | toYaml | nindent 4 }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ quote .host }}]
      {{- with $ingress.tlsSecretName }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote .host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: { service: { name: {{ $name }}, port: { name: {{ .port }} } } }
{{- end }}
{{- end }}
