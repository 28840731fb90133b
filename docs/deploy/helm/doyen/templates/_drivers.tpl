{{/*
What drivers.namespace turns on. Defaults are here, because `helm upgrade --reuse-values` ignores
those of a newer values.yaml.
*/}}

{{- define "doyen.master" -}}
{{- $master := .Values.spark.master -}}
{{- if or (not (.Values.drivers).namespace) (hasPrefix "k8s://" $master) -}}
{{ $master }}
{{- else if hasPrefix "local" $master -}}
k8s://https://kubernetes.default.svc
{{- else -}}
{{ fail "drivers.namespace runs Spark in this Kubernetes cluster: remove spark.master" }}
{{- end -}}
{{- end }}

{{- define "doyen.driversConfig" -}}
{{- $drivers := .Values.drivers -}}
{{- if eq $drivers.namespace .Release.Namespace -}}
{{ fail "jobs can read every Secret in drivers.namespace: choose another than that of the release" }}
{{- end -}}
spark.submit.deployMode = cluster
doyen.locks.default.fixed."spark.submit.deployMode" = cluster
doyen.locks.default.fixed."spark.master" = {{ include "doyen.master" . | toJson }}
doyen.locks.default.fixed."spark.kubernetes.namespace" = {{ toJson $drivers.namespace }}
{{- range $key, $value := dict
  "forked-jvm-init-timeout" "5m"
  "spark.blockManager.port" 7079
  "spark.driver.port" 7078
  "spark.kubernetes.authenticate.driver.serviceAccountName" (printf "%s-driver" (include "doyen.name" .))
  "spark.kubernetes.container.image" (required "set drivers.image to Spark's image" $drivers.image)
  "spark.kubernetes.driver.podTemplateFile" "/etc/doyen/config/driver.yaml"
  "spark.kubernetes.executor.podTemplateFile" "/etc/doyen/config/executor.yaml"
  "spark.kubernetes.namespace" $drivers.namespace }}
spark.context-settings.{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}

{{/* Takes the root and Spark's role. Spark's own pods do not meet the level `restricted`. */}}
{{- define "doyen.sparkPod" -}}
{{- $values := (index . 0).Values -}}
{{- $role := index . 1 -}}
{{- $container := dict
  "name" (printf "spark-kubernetes-%s" $role)
  "securityContext" (dict "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL"))) -}}
{{- if eq $role "driver" -}}
{{- $_ := set $container "ports" (list (dict "name" "doyen-driver" "containerPort" 15100)) -}}
{{- end -}}
{{- $security := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- if not $values.openShift -}}
{{- /* The user of Spark's images. A kubelet cannot verify runAsNonRoot for a user's name. */ -}}
{{- $_ := set $security "runAsUser" 185 -}}
{{- end -}}
{{- $spec := $values.drivers.podSpec | default dict | deepCopy | mergeOverwrite (dict "securityContext" $security) -}}
{{- $own := $spec.containers | default (list dict) -}}
{{- $_ := set $spec "containers" (first $own | mergeOverwrite $container | prepend (rest $own)) -}}
apiVersion: v1
kind: Pod
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
