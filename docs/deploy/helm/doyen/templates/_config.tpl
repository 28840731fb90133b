{{/*
The value of doyen.defaults, or nothing for those of 0.5. An upgrade keeps that of the release.
`helm template` calls every rendering an installation, but its lookups find nothing, not even a list.
*/}}
{{- define "doyen.defaults" -}}
{{- if .Values.defaults -}}
{{- if ne (toString .Values.defaults) "0.5" }}{{ .Values.defaults }}{{ end -}}
{{- else if .Release.IsUpgrade -}}
{{- $file := lookup "v1" "ConfigMap" .Release.Namespace (include "doyen.name" .) | dig "data" "doyen.conf" "" -}}
{{- regexFind "^doyen.defaults = \"[0-9.]+" $file | trimPrefix "doyen.defaults = \"" -}}
{{- else if lookup "v1" "ConfigMap" .Release.Namespace "" -}}
0.6
{{- end -}}
{{- end }}

{{/* The servers' configuration. Values are written as JSON, which is valid HOCON. */}}
{{- define "doyen.config" -}}
{{- $values := .Values -}}
{{- $name := include "doyen.name" . -}}
{{- $domain := include "doyen.podDomain" . -}}
{{- $service := printf "%s.%s" $name .Release.Namespace -}}
{{- $hostNames := concat (list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service $values.clusterDomain)) $values.hostNames (compact (list ($values.ingress).host ($values.ingress).sparkUiHost ($values.httpRoute).host ($values.httpRoute).sparkUiHost)) -}}
{{- $seeds := list -}}
{{- range $index := until (int $values.replicaCount) -}}
{{- $seeds = append $seeds (printf "%s-%d%s:2552" $name $index $domain) -}}
{{- end -}}
{{- $defaults := include "doyen.defaults" . -}}
{{- with $defaults -}}
doyen.defaults = {{ toJson . }}
{{ end -}}
akka.remote.netty.tcp { hostname = ${POD_NAME}{{ toJson $domain }}, port = 2552 }
spark.jobserver.ha.masters = {{ toJson $seeds }}
spark.jobserver.bind-address = "0.0.0.0"
spark.jobserver.port = 8090
{{- if ($values.sparkUi).enabled }}
doyen.spark-ui.port = 8095
{{- else if $defaults }}
doyen.spark-ui.port = 0
{{- end }}
{{- if $values.connect.enabled }}
doyen.connect.port = 15002
{{- end }}
doyen.cluster-mode.staging-port = 2553
doyen.connect.driver-ports = "15100-15999"
spark.master = {{ include "doyen.master" . | toJson }}
{{- if ($values.drivers).namespace }}
{{ include "doyen.driversConfig" . }}
{{- else }}
spark.submit.deployMode = {{ $values.spark.deployMode }}
{{- if $values.rbac.create }}
# The namespace of the role. Spark would use `default`.
spark.context-settings.spark.kubernetes.namespace = {{ toJson .Release.Namespace }}
{{- end }}
{{- end }}
doyen.host-names = {{ toJson $hostNames }}
{{- with ($values.ingress).host | default ($values.httpRoute).host }}
doyen.console-url = "https://{{ . }}"
{{- end }}
{{- with ($values.ingress).sparkUiHost | default ($values.httpRoute).sparkUiHost }}
doyen.spark-ui.url = "https://{{ . }}"
{{- end }}
{{- with $values.allowedOrigins }}
doyen.allowed-origins = {{ toJson . }}
{{- end }}
{{- with $values.trustedProxies }}
doyen.access.trusted-proxies = {{ toJson . }}
{{- end }}
# Below the volume's root, which belongs to root.
doyen.data-dir = "/var/lib/doyen/data"

doyen.store = {{ $values.store }}
{{- if or ($values.drivers).namespace (eq ($values.driverAccess | default "direct") "servers") }}
doyen.driver-access = servers
{{- end }}
{{- if eq $values.store "zookeeper" }}
spark.jobserver.zookeeperdao.connection-string = {{ required "set zookeeper.connectionString" $values.zookeeper.connectionString | toJson }}
spark.jobserver.zookeeperdao.dir = {{ toJson $values.zookeeper.dir }}
{{- if $values.zookeeper.loginSecret.name }}
doyen.zookeeper.login-file = "/etc/doyen/secrets/zookeeper-login"
{{- end }}
{{- end }}
{{- if has "postgres" (list $values.store $values.binaryStore) }}
{{- if regexMatch "://[^/@]*:[^/@]*@|[?&]password=" $values.postgres.url }}
{{- fail "postgres.url has a password, which would end up in a ConfigMap: use postgres.passwordSecret" }}
{{- end }}
doyen.postgres.url = {{ required "set postgres.url, or choose another store and binaryStore" $values.postgres.url | toJson }}
{{- if $values.postgres.passwordSecret.name }}
doyen.postgres.password-file = "/etc/doyen/secrets/postgres-password"
{{- end }}
{{- end }}

doyen.binary-store = {{ $values.binaryStore | replace "volume" "files" }}
{{- if eq $values.binaryStore "volume" }}
doyen.binaries-dir = "/var/lib/doyen-binaries"
{{- else if eq $values.binaryStore "hdfs" }}
spark.jobserver.binarydao.dir = {{ required "set hdfs.url" $values.hdfs.url | toJson }}
{{- else if eq $values.binaryStore "s3" }}
doyen.s3.url = {{ required "set s3.url" $values.s3.url | toJson }}
doyen.s3.region = {{ toJson $values.s3.region }}
{{- with $values.s3.endpoint }}
doyen.s3.endpoint = {{ toJson . }}
{{- end }}
{{- if $values.s3.useRole }}
doyen.s3.credentials = role
{{- else if $values.s3.credentialsSecret.name }}
doyen.s3.credentials-file = "/etc/doyen/secrets/s3-credentials"
{{- else }}
{{- fail "set s3.credentialsSecret.name or s3.useRole" }}
{{- end }}
{{- end }}
{{ if not (or $values.auth.tokenSecret.name $values.auth.oidc.issuer $values.auth.allowAnonymous) }}
{{- fail "whoever reaches a server can run code in its pod: set auth.tokenSecret.name or auth.oidc, or else auth.allowAnonymous=true" }}
{{- end }}
{{- if $values.auth.tokenSecret.name }}
doyen.token-file = "/etc/doyen/secrets/tokens"
{{- end }}
{{- with $values.auth.oidc.issuer }}
doyen.access.oidc.issuer = {{ toJson . }}
doyen.access.oidc.audience = {{ required "set auth.oidc.audience" $values.auth.oidc.audience | toJson }}
{{- end }}
{{- if $values.tls.secretName }}
doyen.tls.certificate-file = "/etc/doyen/secrets/http.crt"
doyen.tls.key-file = "/etc/doyen/secrets/http.key"
{{- end }}
{{- if $values.tls.clusterSecretName }}
doyen.cluster-tls.ca-file = "/etc/doyen/secrets/cluster-ca.crt"
doyen.cluster-tls.certificate-file = "/etc/doyen/secrets/cluster.crt"
doyen.cluster-tls.key-file = "/etc/doyen/secrets/cluster.key"
{{- end }}
{{- with $values.extraConfig }}

{{ . }}
{{- end }}
{{- end }}
