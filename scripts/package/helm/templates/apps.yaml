{{- /*
Each entry of `apps` gets a secret, and a hook makes the cluster agree with it. Nothing here removes an application.
The key `passwords` has the passwords that log in, the newest last. It is the file for `kvclient app apply`.
*/}}
{{- $apps := dict }}
{{- range $name, $app := .Values.apps | default dict }}
{{- /* `--set apps.shop=null` may leave the name behind. */}}
{{- if kindIs "map" $app }}
{{- $_ := set $apps $name $app }}
{{- end }}
{{- end }}
{{- if $apps }}
{{- $present := (include "ringcask.present" . | fromJson).appSecrets | default dict }}
{{- range $name, $app := $apps }}
{{- if has (lower $name) (list "default" (lower $.Values.servers.sentinelName)) }}
{{- fail (printf "No application can be called %s, because clients use that name for the whole cluster." $name) }}
{{- end }}
{{- if not (or $app.kind $app.adopt) }}
{{- fail (printf "apps.%s needs a kind: queue, store or cache." $name) }}
{{- end }}
{{- if not $app.existingSecret }}
{{- $old := get $present $name | default dict }}
{{- $passwords := dig "data" "passwords" "" $old | b64dec | splitList "\n" | compact }}
{{- $version := $app.passwordVersion | default 1 | int | toString }}
{{- if or (not $passwords) (ne $version (dig "metadata" "annotations" "ringcask/password-version" $version $old)) }}
{{- if and (gt (len $passwords) 1) (not $app.dropOldPassword) }}
{{- fail (printf "%s has two passwords already. When all its clients use the newer one, upgrade once with apps.%s.dropOldPassword=true." $name $name) }}
{{- end }}
{{- if and $passwords $app.dropOldPassword }}
{{- fail (printf "This would end the password that the clients of %s use now. Set apps.%s.dropOldPassword=false together with the new passwordVersion." $name $name) }}
{{- end }}
{{- $passwords = append $passwords (printf "rca_%s" (randAlphaNum 32)) }}
{{- else if $app.dropOldPassword }}
{{- $passwords = list (last $passwords) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "ringcask.appSecret" (list $ $name) }}
  labels: {{- include "ringcask.labels" $ | nindent 4 }}
  annotations:
    # The application outlives its entry, so its password does too.
    helm.sh/resource-policy: keep
    ringcask/password-version: {{ quote $version }}
data:
  address: {{ printf "%s://%s:%s@%s:6379" (ternary "rediss" "redis" $.Values.tls.enabled) $name (last $passwords) (include "ringcask.host" $) | b64enc | quote }}
  password: {{ last $passwords | b64enc | quote }}
  passwords: {{ join "\n" $passwords | b64enc | quote }}
{{- end }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "ringcask.name" . }}-apps
  labels: {{- include "ringcask.selector" (list . "job") | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # Each step may be repeated. One fails while a server is being replaced, because that cannot confirm.
  backoffLimit: 6
  template:
    {{- include "ringcask.jobPod" . | nindent 4 }}
      # These run one after the other. Only one database at a time can be pinned.
      initContainers:
        - name: wait
          {{- include "ringcask.jobContainer" . | nindent 10 }}
          command: [kvclient, cluster, health]
          args: ["--ecs={{ include "ringcask.ecsNodes" . }}", --wait=600]
          env: {{- include "ringcask.clientEnv" . | nindent 12 }}
          volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
        {{- range $name, $app := $apps }}
        - name: app-{{ $name }}
          {{- include "ringcask.jobContainer" $ | nindent 10 }}
          command: [kvclient, app, apply]
          args:
            - {{ quote $name }}
            - --password-file=/app/passwords
            {{- with $app.kind }}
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
          env:
            {{- include "ringcask.serviceEnv" $ | nindent 12 }}
            {{- include "ringcask.clientEnv" $ | nindent 12 }}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
            - {name: app-{{ $name }}, mountPath: /app, readOnly: true}
        {{- end }}
      containers:
        - name: list
          {{- include "ringcask.jobContainer" . | nindent 10 }}
          command: [kvclient, app, list]
          env:
            {{- include "ringcask.serviceEnv" . | nindent 12 }}
            {{- include "ringcask.clientEnv" . | nindent 12 }}
          volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
      volumes:
        {{- include "ringcask.authorityVolume" . | nindent 8 }}
        {{- range $name, $app := $apps }}
        - name: app-{{ $name }}
          secret:
            secretName: {{ $app.existingSecret | default (include "ringcask.appSecret" (list $ $name)) | quote }}
            defaultMode: 0440
            items: [{key: passwords, path: passwords}]
        {{- end }}
{{- end }}
