{{- if (.Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "ringcask.name" . }}
  labels: {{- include "ringcask.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "ringcask.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "ringcask.labels" . | nindent 14 }}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: ringcask-job, ringcask/release: {{ .Release.Name | quote }}}
    - from: {{ .Values.networkPolicy.clients | default (list (dict "podSelector" dict)) | toJson }}
      ports: [{port: data}, {port: sentinel}]
    {{- with .Values.networkPolicy.monitors }}
    - from: {{ toJson . }}
      ports: [{port: metrics}]
    {{- end }}
{{- end }}
