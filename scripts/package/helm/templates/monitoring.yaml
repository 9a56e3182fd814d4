{{- if .Values.monitoring.enabled }}
{{- $labels := merge (include "ringcask.labels" . | fromYaml) .Values.monitoring.labels }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "ringcask.name" . }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "ringcask.selector" (list . "pods") | nindent 6 }}
  endpoints:
    - port: metrics
      # The alerts look for this job. A pod keeps its name, but not its address.
      relabelings:
        - {action: replace, targetLabel: job, replacement: ringcask}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        # The alerts take `instance` for the only label that tells the pods apart.
        - {action: labeldrop, regex: pod|container}
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ include "ringcask.host" . }}
        ca:
          secret: {name: {{ include "ringcask.tlsSecret" . | quote }}, key: ca.crt}
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "ringcask.name" . }}
  labels: {{ toJson $labels }}
spec: {{ .Files.Get "alerts.yml" | fromYaml | toJson }}
{{- end }}
