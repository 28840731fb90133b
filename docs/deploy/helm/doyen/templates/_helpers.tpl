{{/* The name of all objects. Short enough for the labels that a StatefulSet derives from it. */}}
{{- define "doyen.name" -}}
{{- $name := ternary .Release.Name (printf "%s-doyen" .Release.Name) (contains "doyen" .Release.Name) -}}
{{- $name | replace "." "-" | trunc 50 | trimSuffix "-" -}}
{{- end }}

{{- define "doyen.selector" -}}
app.kubernetes.io/name: doyen
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "doyen.labels" -}}
{{ include "doyen.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "doyen.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (include "doyen.name" .) -}}
{{- end }}

{{/* What follows a pod's name in its stable DNS name. */}}
{{- define "doyen.podDomain" -}}
.{{ include "doyen.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The sources of the volume /etc/doyen/secrets: each referenced key under a fixed file name. */}}
{{- define "doyen.secretSources" -}}
{{- $files := dict
  "postgres-password" .Values.postgres.passwordSecret
  "zookeeper-login" .Values.zookeeper.loginSecret
  "s3-credentials" .Values.s3.credentialsSecret
  "tokens" .Values.auth.tokenSecret
  "http.crt" (dict "name" .Values.tls.secretName "key" "tls.crt")
  "http.key" (dict "name" .Values.tls.secretName "key" "tls.key")
  "cluster.crt" (dict "name" .Values.tls.clusterSecretName "key" "tls.crt")
  "cluster.key" (dict "name" .Values.tls.clusterSecretName "key" "tls.key")
  "cluster-ca.crt" (dict "name" .Values.tls.clusterSecretName "key" "ca.crt") -}}
{{- range $path, $secret := $files }}
{{- if $secret.name }}
- secret:
    name: {{ $secret.name | quote }}
    items: [{ key: {{ $secret.key | quote }}, path: {{ $path }} }]
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the root, the probe's name in the values, its path, and its default times. */}}
{{- define "doyen.probe" -}}
{{- $values := (index . 0).Values -}}
httpGet:
  path: {{ index . 2 }}
  port: http
  scheme: {{ if $values.tls.secretName }}HTTPS{{ else }}HTTP{{ end }}
{{ get ($values.probes | default dict) (index . 1) | default dict | mergeOverwrite (index . 3) | toYaml }}
{{- end }}

{{/* Takes the root, and "ingress" or "httpRoute". */}}
{{- define "doyen.checkHosts" -}}
{{- $values := (index . 0).Values }}
{{- $key := index . 1 }}
{{- $hosts := get $values $key | default dict }}
{{- if ne (empty $hosts.sparkUiHost) (empty (and $hosts.host ($values.sparkUi).enabled)) }}
{{- fail (printf "set %s.sparkUiHost if, and only if, both %s.host and sparkUi.enabled are set" $key $key) }}
{{- end }}
{{- if and $hosts.sparkUiHost (eq $hosts.sparkUiHost $hosts.host) }}
{{- fail (printf "%s.sparkUiHost must differ from %s.host" $key $key) }}
{{- end }}
{{- end }}
