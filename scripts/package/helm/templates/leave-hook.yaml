{{- /*
Before a scale-down, the surplus servers hand over their data. Otherwise their copies would be lost at once.
A rollback renders nothing, and runs the hook of the stored revision. So the hook asks the cluster who is surplus.
*/}}
{{- $wanted := int .Values.servers.replicas }}
{{- $present_count := dig "spec" "replicas" 0 (include "ringcask.present" . | fromJson).servers | int }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "ringcask.name" . }}-leave
  labels: {{- include "ringcask.selector" (list . "job") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if gt $present_count $wanted }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  template:
    {{- include "ringcask.jobPod" . | nindent 4 }}
      containers:
        - name: leave
          {{- include "ringcask.jobContainer" . | nindent 10 }}
          # It asks the ECS, which answers also while no server is ready.
          command: [kvclient, cluster, shrink]
          args:
            - {{ include "ringcask.name" . }}-server-
            - {{ quote $wanted }}
            - --ecs={{ include "ringcask.ecsNodes" . }}
            - --wait={{ int .Values.servers.leaveSeconds }}
          env: {{- include "ringcask.clientEnv" . | nindent 12 }}
          volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
      volumes: {{- include "ringcask.authorityVolume" . | nindent 8 }}
