{{/* What runs now, as JSON. It is empty before an install, and for tools that only render the chart. */}}
{{- define "ringcask.present" -}}
{{- $name := include "ringcask.name" . }}
{{- $servers := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-server" $name) }}
{{- $ecs := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-ecs" $name) }}
{{- $secrets := dict }}
{{- $next_secrets := dict }}
{{- range $app := keys (.Values.apps | default dict) }}
{{- $_ := set $secrets $app (lookup "v1" "Secret" $.Release.Namespace (include "ringcask.appSecret" (list $ $app))) }}
{{- $_ := set $next_secrets $app (lookup "v1" "Secret" $.Release.Namespace (include "ringcask.nextSecret" (list $ $app))) }}
{{- end }}
{{- dict "servers" $servers "ecs" $ecs "appSecrets" $secrets "nextSecrets" $next_secrets | toJson }}
{{- end }}
