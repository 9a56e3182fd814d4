{{/* What runs now, as JSON. It is empty before an install, and for tools that only render the chart. */}}
{{- define "ringcask.present" -}}
{{- $name := include "ringcask.name" . }}
{{- $servers := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-server" $name) }}
{{- $ecs := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-ecs" $name) }}
{{- $pods := list }}
{{- range $index := until (dig "spec" "replicas" 0 $servers | int) }}
{{- $pods = append $pods (lookup "v1" "Pod" $.Release.Namespace (printf "%s-server-%d" $name $index)) }}
{{- end }}
{{- dict "servers" $servers "ecs" $ecs "pods" $pods | toJson }}
{{- end }}
