{{- if .Values.backup.enabled }}
{{- $rclone := include "ringcask.rcloneValues" .Values.backup | fromJson }}
{{- if not (or .Values.backup.existingClaim $rclone.remote) }}
{{- fail "backup.existingClaim or backup.rclone.remote must name the place for the backups" }}
{{- end }}
{{- if and $rclone.remote (not $rclone.recipient) (not $rclone.noEncryption) }}
{{- fail "backup.rclone.remote needs backup.rclone.recipient, a public key from age-keygen. If the remote encrypts by itself, set backup.rclone.noEncryption=true instead" }}
{{- end }}
{{- if and $rclone.recipient $rclone.noEncryption }}
{{- fail "backup.rclone.noEncryption contradicts backup.rclone.recipient; set only one of them" }}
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
          {{- include "ringcask.rcloneInit" (list . $rclone) | nindent 10 }}
          containers:
            - name: backup
              {{- include "ringcask.jobContainer" . | nindent 14 }}
              # The pod's name has the minute of its schedule, so the files sort by age.
              command:
                - kvclient
                - backup
                {{- if $rclone.remote }}
                - {{ print "--remote=" $rclone.remote | quote }}
                - {{ ternary "--no-encryption" (print "--recipient=" $rclone.recipient) (not (empty $rclone.noEncryption)) | quote }}
                - --name=$(POD_NAME)
                {{- else }}
                - --to=/backups/$(POD_NAME).backup
                {{- end }}
                {{- with .Values.backup.store }}
                - --store={{ . }}
                {{- end }}
                {{- with $rclone.keepCount }}
                - --keep-count={{ int . }}
                # Only scheduled backups count.
                - --series={{ include "ringcask.name" $ }}-backup-
                {{- end }}
              env:
                {{- include "ringcask.memberEnv" . | nindent 16 }}
                {{- include "ringcask.serviceEnv" . | nindent 16 }}
                {{- include "ringcask.rcloneEnv" $rclone | nindent 16 }}
                # rclone keeps a stream there if the remote cannot take one.
                - {name: TMPDIR, value: /backups}
              {{- with $rclone.existingSecret }}
              envFrom: [{secretRef: {name: {{ quote . }}}}]
              {{- end }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: tls, mountPath: /tls, readOnly: true}
                {{- if $rclone.remote }}
                - {name: rclone, mountPath: /rclone}
                {{- end }}
          volumes:
            - name: backups
              {{- if .Values.backup.existingClaim }}
              persistentVolumeClaim: {claimName: {{ quote .Values.backup.existingClaim }}}
              {{- else }}
              emptyDir: {}
              {{- end }}
            {{- include "ringcask.authorityVolume" . | nindent 12 }}
            {{- if $rclone.remote }}
            - {name: rclone, emptyDir: {}}
            {{- end }}
{{- end }}
