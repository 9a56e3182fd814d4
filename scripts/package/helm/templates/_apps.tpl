{{/* The parts of `apps.yaml`. */}}

{{/* Takes a list: the chart, and the entries of `apps`. Refuses what the schema cannot, and `kvclient app apply` would. */}}
{{- define "ringcask.checkApps" -}}
{{- $chart := first . }}
{{- $adopters := dict }}
{{- $own_count := 0 }}
{{- range $name, $app := last . }}
{{- if has (lower $name) (list "default" (lower $chart.Values.servers.sentinelName)) }}
{{- fail (printf "No application can be called %s, because clients use that name for the whole cluster." $name) }}
{{- end }}
{{- if not (or $app.kind $app.adopt) }}
{{- fail (printf "apps.%s needs a kind: queue, store or cache." $name) }}
{{- end }}
{{- $adopted := $app.adopt | default list }}
{{- range $database := $adopted }}
{{- with get $adopters (toString $database) }}
{{- fail (printf "%s and %s cannot both adopt database %v." . $name $database) }}
{{- end }}
{{- $_ := set $adopters (toString $database) $name }}
{{- end }}
{{- $count := $app.databases | default (max 1 (len $adopted)) | int }}
{{- if lt $count (len $adopted) }}
{{- fail (printf "apps.%s.databases must be at least %d, because it adopts so many." $name (len $adopted)) }}
{{- end }}
{{- $own_count = add $own_count (sub $count (len $adopted)) }}
{{- end }}
{{- if gt $own_count 48 }}
{{- fail (printf "The applications need %d databases besides those that they adopt, and a cluster has 48." $own_count) }}
{{- end }}
{{- end }}

{{/* Takes a list: the name of an application, and its entry. Returns the words after `kvclient app`, as YAML. */}}
{{- define "ringcask.applyWords" -}}
{{- $app := last . -}}
- apply
- {{ first . | quote }}
- --password-file=/app/passwords
{{- with $app.kind }}
- --{{ . }}
{{- end }}
{{- with $app.form }}
- --{{ . }}
{{- end }}
{{- if kindIs "string" $app.maxmemory }}
- --maxmemory={{ $app.maxmemory }}
{{- else if not (kindIs "invalid" $app.maxmemory) }}
- --maxmemory={{ int64 $app.maxmemory }}
{{- end }}
{{- with $app.policy }}
- --policy={{ . }}
{{- end }}
{{- with $app.durability }}
- --durability={{ . }}
{{- end }}
{{- with $app.databases }}
- --databases={{ int . }}
{{- end }}
{{- with $app.adopt }}
- --adopt={{ join "," . }}
{{- end }}
{{- if kindIs "bool" $app.clusterClients }}
- --cluster-clients={{ $app.clusterClients }}
{{- end }}
- --keep-serving
{{- end }}

{{/*
A hook that runs `kvclient app` for one application after the other, because only one database at a time can be pinned. It takes:

  chart, name, events
  steps     each with the application's `name`, the `words` after `kvclient app`, and the `secret` and `key` of its file of passwords
  waits     whether it first waits until the cluster is healthy
  retries   how often it may fail. A step may be repeated, and fails while a server is being replaced, because that cannot confirm
*/}}
{{- define "ringcask.appsJob" -}}
{{- $chart := .chart -}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "ringcask.name" $chart }}-{{ .name }}
  labels: {{- include "ringcask.selector" (list $chart "job") | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .events }}
    # It may refuse a change, so it runs before any server leaves.
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: {{ .retries | default 6 }}
  # Its log names the settings that it has kept.
  ttlSecondsAfterFinished: 86400
  template:
    {{- include "ringcask.jobPod" $chart | nindent 4 }}
      initContainers:
        {{- /* With fewer servers than copies, a cluster serves but is never healthy. */}}
        {{- if and .waits (ge (int $chart.Values.servers.replicas) (include "ringcask.copies" $chart | int)) }}
        - name: wait
          {{- include "ringcask.jobContainer" $chart | nindent 10 }}
          command: [kvclient, cluster, health]
          args: ["--ecs={{ include "ringcask.ecsNodes" $chart }}", --wait=600]
          env: {{- include "ringcask.clientEnv" $chart | nindent 12 }}
          volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
        {{- end }}
        {{- range .steps }}
        - name: app-{{ .name }}
          {{- include "ringcask.jobContainer" $chart | nindent 10 }}
          command: [kvclient, app]
          args: {{ toJson .words }}
          env:
            {{- include "ringcask.serviceEnv" $chart | nindent 12 }}
            {{- include "ringcask.clientEnv" $chart | nindent 12 }}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
            - {name: app-{{ .name }}, mountPath: /app, readOnly: true}
        {{- end }}
      containers:
        - name: list
          {{- include "ringcask.jobContainer" $chart | nindent 10 }}
          command: [kvclient, app, list]
          env:
            {{- include "ringcask.serviceEnv" $chart | nindent 12 }}
            {{- include "ringcask.clientEnv" $chart | nindent 12 }}
          volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
      volumes:
        {{- include "ringcask.authorityVolume" $chart | nindent 8 }}
        {{- range .steps }}
        - name: app-{{ .name }}
          secret:
            secretName: {{ quote .secret }}
            defaultMode: 0440
            items: [{key: {{ quote .key }}, path: passwords}]
        {{- end }}
{{- end }}
