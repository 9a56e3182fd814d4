{{- /* Refuses the changes that would break a running cluster. It makes nothing. */}}
{{- $present := include "ringcask.present" . | fromJson }}
{{- if and $present.servers (not .Values.skipChecks) }}
{{- $override := "The value skipChecks=true overrides this." }}
{{- $pod := $present.servers.spec.template.spec }}

{{- $copies := regexFind "--replicas[= ][0-9]+" (join " " .Values.ecs.extraArgs) | regexFind "[0-9]+" | default 3 | int }}
{{- $wanted := int .Values.servers.replicas }}
{{- if and (lt $wanted (int $present.servers.spec.replicas)) (lt $wanted $copies) }}
{{- fail (printf "%d servers cannot hold %d copies, so the surplus ones could never leave. %s" $wanted $copies $override) }}
{{- end }}

{{- if lt (int .Values.ecs.replicas) (dig "spec" "replicas" 0 $present.ecs | int) }}
{{- fail (printf "Nodes of the ECS that just stop still count for its majority. First run `kvclient cluster remove-node` for each surplus one. %s" $override) }}
{{- end }}

{{- $secrets := dict }}
{{- range $pod.volumes }}
{{- $_ := set $secrets .name (.secret).secretName }}
{{- end }}
{{- if ne (hasKey $secrets "tls") .Values.tls.enabled }}
{{- fail (printf "Pods with and without TLS cannot talk to each other, so a rolling update would hang. Restore a backup into a new release instead. %s" $override) }}
{{- end }}
{{- if ne (get $secrets "secret") (include "ringcask.secret" .) }}
{{- fail (printf "Pods with different cluster secrets cannot talk to each other. Check that the new secret has the same cluster-secret. %s" $override) }}
{{- end }}
{{- end }}
