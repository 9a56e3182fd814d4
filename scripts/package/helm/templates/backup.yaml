{{- if .Values.backup.enabled }}
{{- $rclone := .Values.backup.rclone | default dict }}
{{- $has_rclone := or $rclone.remote $rclone.keepCount }}
{{- /* A backup for a remote is saved only after its upload. */}}
{{- $confirms_later := not (empty $rclone.remote) }}
{{- if not (or .Values.backup.existingClaim $rclone.remote) }}
{{- fail "backup.existingClaim or backup.rclone.remote must name the place for the backups" }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "ringcask.name" . }}-backup
  labels: {{- include "ringcask.selector" (list . "job") | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ .Values.backup.deadlineSeconds | default 21600 | int }}
      template:
        {{- include "ringcask.jobPod" . | nindent 8 }}
          # rclone starts only after a complete backup, so a failed one deletes nothing.
          {{ ternary "initContainers" "containers" (not (empty $has_rclone)) }}:
            - name: backup
              {{- include "ringcask.jobContainer" . | nindent 14 }}
              # The pod's name has the minute of its schedule, so the files sort by age.
              command: [kvclient, backup, "--to=/backups/$(POD_NAME).backup"{{ if $confirms_later }}, --no-confirm{{ end }}]
              env:
                {{- include "ringcask.memberEnv" . | nindent 16 }}
                {{- include "ringcask.serviceEnv" . | nindent 16 }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: tls, mountPath: /tls, readOnly: true}
          {{- if $has_rclone }}
          {{- if not $confirms_later }}
          containers:
          {{- end }}
            - name: rclone
              {{- omit (include "ringcask.jobContainer" . | fromYaml) "image" "imagePullPolicy" | toYaml | nindent 14 }}
              image: {{ $rclone.image | default "rclone/rclone:1.71" | quote }}
              command: [sh, -c, {{ .Files.Get "keep-backups.sh" | quote }}]
              workingDir: /backups
              env:
                - name: POD_NAME
                  valueFrom: {fieldRef: {fieldPath: metadata.name}}
                - {name: JOB_NAME, value: {{ include "ringcask.name" . }}-backup}
                - {name: REMOTE, value: {{ $rclone.remote | default "" | quote }}}
                - {name: KEEP_COUNT, value: {{ $rclone.keepCount | default 0 | int | quote }}}
              {{- with $rclone.existingSecret }}
              envFrom: [{secretRef: {name: {{ quote . }}}}]
              {{- end }}
              volumeMounts: [{name: backups, mountPath: /backups}]
          {{- end }}
          {{- if $confirms_later }}
          containers:
            - name: confirm
              {{- include "ringcask.jobContainer" . | nindent 14 }}
              command: [kvclient, backup, --confirm]
              env:
                {{- include "ringcask.clientEnv" . | nindent 16 }}
                {{- include "ringcask.serviceEnv" . | nindent 16 }}
              volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
          {{- end }}
          volumes:
            - name: backups
              {{- if .Values.backup.existingClaim }}
              persistentVolumeClaim: {claimName: {{ quote .Values.backup.existingClaim }}}
              {{- else }}
              emptyDir: {}
              {{- end }}
            {{- include "ringcask.authorityVolume" . | nindent 12 }}
{{- end }}
