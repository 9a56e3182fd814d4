{{- /* Refuses the changes that would break a running cluster. It makes nothing. */}}
{{- $present := include "ringcask.present" . | fromJson }}

{{- /*
Later upgrades reuse values, but skipChecks must hold for one. So `true` counts only if the running revision lacks it.
After that, the number of the new revision says the same.
*/}}
{{- $skip := toString .Values.skipChecks }}
{{- $was_true := eq (dig "metadata" "annotations" "ringcask/skip-checks" "" ($present.servers | default dict)) "true" }}
{{- $fresh_skip := ternary (toString .Release.Revision) "true" $was_true }}
{{- $is_skipped := or (eq $skip $fresh_skip) (eq $skip (toString .Release.Revision)) }}

{{- if and $present.servers (not $is_skipped) }}
{{- $override := printf "The value skipChecks=%s overrides this, for this upgrade only." $fresh_skip }}
{{- $pod := $present.servers.spec.template.spec }}

{{- $copies := include "ringcask.copies" . | int }}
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

{{- /* Kubernetes stops the last pod although an earlier one is down (its issue 96218). */}}
{{- $replaces_pods := false }}
{{- $unready := list }}
{{- range $template, $set := dict "ringcask.serverPod" $present.servers "ringcask.ecsPod" $present.ecs }}
{{- $digest := dig "metadata" "annotations" "ringcask/pod-digest" "" $set }}
{{- $replaces_pods = or $replaces_pods (ne $digest (include $template $ | sha256sum)) }}
{{- $ready_count := dig "status" "readyReplicas" 0 $set | int }}
{{- $count := dig "spec" "replicas" 0 $set | int }}
{{- if lt $ready_count $count }}
{{- $unready = append $unready (printf "%d of %d pods of %s" (sub $count $ready_count) $count $set.metadata.name) }}
{{- end }}
{{- end }}
{{- if and $replaces_pods $unready }}
{{- fail (printf "This upgrade replaces pods, but %s are not ready. Stopping another could leave slots with one copy, or the ECS without a leader. %s" (join " and " $unready) $override) }}
{{- end }}
{{- end }}

{{- /* This is a lasting fact about Kubernetes, so any skipChecks overrides it. */}}
{{- if and .Values.spreadOverZones (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) (not .Values.skipChecks) }}
{{- fail "With spreadOverZones a pod needs its host's zone as a label, which Kubernetes sets from 1.35 on. If yours has the feature PodTopologyLabelsAdmission, the value skipChecks=true overrides this." }}
{{- end }}

{{- /* The hooks and jobs run commands that older images lack. */}}
{{- if regexMatch "^v?0[.]1[.]([0-9]|1[0-4])($|[^0-9])" .Values.image.tag }}
{{- fail "This chart needs an image of 0.1.15 or later. Upgrade with the chart of 0.1.15 first, and run `kvclient cluster raise-level`." }}
{{- end }}
{{- $backup_needs_more := and .Values.backup.enabled (or (.Values.backup.rclone).remote (.Values.backup.rclone).keepCount) }}
{{- $history_needs_more := and (.Values.history).enabled (or ((.Values.history).rclone).remote (.Values.history).store) }}
{{- $has_apps := .Values.apps | default dict | values | compact }}
{{- if and (regexMatch "^v?0[.]1[.]15($|[^0-9])" .Values.image.tag) (or $backup_needs_more $history_needs_more $has_apps) }}
{{- fail "In this chart, apps, history.store, rclone.remote and rclone.keepCount need an image of 0.1.16 or later." }}
{{- end }}
