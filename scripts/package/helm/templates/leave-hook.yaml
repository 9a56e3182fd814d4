{{- /* Before a scale-down, the surplus servers hand over their data. Otherwise their copies would be lost at once. */}}
{{- $name := printf "%s-server" (include "ringcask.name" .) }}
{{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int }}
{{- $wanted := int .Values.servers.replicas }}
{{- if gt $present $wanted }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "ringcask.name" . }}-leave
  labels: {{- include "ringcask.selector" (list . "job") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  template:
    metadata:
      labels: {app.kubernetes.io/name: ringcask-job}
    spec:
      {{- include "ringcask.pod" . | nindent 6 }}
      restartPolicy: Never
      initContainers:
        {{- range $index := untilStep $wanted $present 1 }}
        - name: leave-{{ $index }}
          {{- include "ringcask.container" $ | nindent 10 }}
          command: [kvclient, cluster, leave, "{{ $name }}-{{ $index }}.{{ include "ringcask.domain" $ }}:5153"]
          env: {{- include "ringcask.clientEnv" $ | nindent 12 }}
          volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
        {{- end }}
      containers:
        - name: wait
          {{- include "ringcask.container" . | nindent 10 }}
          command: [kvclient, cluster, health, --settled, "--wait={{ int .Values.servers.leaveSeconds }}"]
          env: {{- include "ringcask.clientEnv" . | nindent 12 }}
          volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
      volumes: {{- include "ringcask.authorityVolume" . | nindent 8 }}
{{- end }}
