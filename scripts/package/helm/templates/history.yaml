{{- if (.Values.history).enabled }}
{{- $history := .Values.history }}
{{- $rclone := include "ringcask.rcloneValues" $history | fromJson }}
{{- if and $rclone.remote (not $rclone.recipient) }}
{{- fail "history.rclone.remote needs history.rclone.recipient, a public key from age-keygen" }}
{{- end }}
{{- /* In seconds, the time can be checked here, and every image reads it. */}}
{{- $unit_seconds := dict "s" 1 "m" 60 "h" 3600 "d" 86400 }}
{{- $keep_seconds := 0 }}
{{- range regexFindAll "[0-9]+[smhd]" ($history.keep | default "7d") -1 }}
{{- $keep_seconds = add $keep_seconds (mul (regexFind "[0-9]+" . | atoi) (get $unit_seconds (regexFind "[smhd]" .))) }}
{{- end }}
{{- if or (lt $keep_seconds 1) (gt $keep_seconds (mul 36500 86400)) }}
{{- fail "history.keep must be from 1s to 36500d" }}
{{- end }}
{{- /* It has the labels of a job, so the network policy admits it and no service or monitor selects it. */}}
{{- $labels := dict "app.kubernetes.io/name" "ringcask-job" "ringcask/release" .Release.Name "app.kubernetes.io/component" "history" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "ringcask.name" . }}-history
  labels: {{- include "ringcask.selector" (list . "history") | nindent 4 }}
spec:
  # The servers take one recorder at a time.
  replicas: 1
  serviceName: {{ include "ringcask.name" . }}-pods
  # Otherwise a pod that fails to start would not be replaced by an upgrade.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ toJson $labels }}
    spec:
      {{- include "ringcask.pod" . | nindent 6 }}
      nodeSelector: {{ (.Values.jobs).nodeSelector | default dict | toJson }}
      tolerations: {{ (.Values.jobs).tolerations | default list | toJson }}
      {{- include "ringcask.rcloneInit" (list . $rclone) | nindent 6 }}
      containers:
        - name: recorder
          {{- include "ringcask.container" . | nindent 10 }}
          command: [kvclient, backup, --to=/data/history, --follow]
          args:
            - --keep={{ $keep_seconds }}s
            - --every={{ $history.every | default "10s" }}
            {{- if $history.withCaches }}
            - --with-caches
            {{- end }}
            {{- with $history.store }}
            - --store={{ . }}
            {{- end }}
            {{- if $rclone.remote }}
            - {{ print "--remote=" $rclone.remote | quote }}
            - {{ print "--recipient=" $rclone.recipient | quote }}
            {{- end }}
          env:
            {{- include "ringcask.clientEnv" . | nindent 12 }}
            {{- include "ringcask.serviceEnv" . | nindent 12 }}
            {{- include "ringcask.rcloneEnv" $rclone | nindent 12 }}
          {{- with $rclone.existingSecret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          resources: {{ $history.resources | default dict | toJson }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- if $rclone.remote }}
            - {name: rclone, mountPath: /rclone}
            {{- end }}
      volumes:
        {{- if $rclone.remote }}
        - {name: rclone, emptyDir: {}}
        {{- end }}
        # A restore builds its restore point here.
        - name: tmp
          emptyDir: {}
        {{- include "ringcask.authorityVolume" . | nindent 8 }}
  volumeClaimTemplates: {{- include "ringcask.claim" (merge (dict) ($history.storage | default dict) (dict "size" "50Gi")) | nindent 4 }}
{{- end }}
