{{- if .Values.backup.enabled }}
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
          containers:
            - name: backup
              {{- include "ringcask.jobContainer" . | nindent 14 }}
              # The pod's name has the minute of its schedule, so the files sort by age.
              command: [kvclient, backup, "--to=/backups/$(POD_NAME).backup"]
              env:
                {{- include "ringcask.memberEnv" . | nindent 16 }}
                {{- include "ringcask.serviceEnv" . | nindent 16 }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: tls, mountPath: /tls, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ required "backup.existingClaim must name the claim for the backups" .Values.backup.existingClaim | quote }}
            {{- include "ringcask.authorityVolume" . | nindent 12 }}
{{- end }}
