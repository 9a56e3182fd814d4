{{- /* Before a scale-down, the surplus servers hand over their data. Otherwise their copies would be lost at once. */}}
{{- $name := printf "%s-server" (include "ringcask.name" .) }}
{{- $pods := (include "ringcask.present" . | fromJson).pods }}
{{- $wanted := int .Values.servers.replicas }}
{{- if gt (len $pods) $wanted }}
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
    {{- include "ringcask.jobPod" . | nindent 4 }}
      initContainers:
        {{- range $index, $pod := $pods }}
        {{- /* A pod that has found no host can hand nothing over, and the cluster may never have heard of it. */}}
        {{- $has_no_host := and $pod (not (dig "spec" "nodeName" "" $pod)) }}
        {{- if and (ge $index $wanted) (not $has_no_host) }}
        - name: leave-{{ $index }}
          {{- include "ringcask.jobContainer" $ | nindent 10 }}
          command: [kvclient, cluster, leave, "{{ $name }}-{{ $index }}.{{ include "ringcask.domain" $ }}:5153"]
          env:
            {{- include "ringcask.serviceEnv" $ | nindent 12 }}
            {{- include "ringcask.clientEnv" $ | nindent 12 }}
          volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
        {{- end }}
        {{- end }}
      containers:
        - name: wait
          {{- include "ringcask.jobContainer" . | nindent 10 }}
          command: [kvclient, cluster, health, --settled, "--wait={{ int .Values.servers.leaveSeconds }}"]
          env:
            {{- include "ringcask.serviceEnv" . | nindent 12 }}
            {{- include "ringcask.clientEnv" . | nindent 12 }}
          volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
      volumes: {{- include "ringcask.authorityVolume" . | nindent 8 }}
{{- end }}
