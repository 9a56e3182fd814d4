{{- /* An upgrade keeps what was generated. So does an uninstall, like the claims. */}}
{{- if not .Values.auth.existingSecret }}
{{- $name := include "ringcask.secret" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "ringcask.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  {{- range $key := list "password" "admin-password" "cluster-secret" }}
  {{ $key }}: {{ get $old $key | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
{{- $name := include "ringcask.tlsSecret" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}
  labels: {{- include "ringcask.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
{{- if $old }}
data: {{ toJson $old }}
{{- else }}
{{- $short := include "ringcask.name" . }}
{{- $hosts := list $short (printf "%s.%s" $short .Release.Namespace) (printf "%s.%s.svc" $short .Release.Namespace) (include "ringcask.host" .) (printf "*.%s" (include "ringcask.domain" .)) "localhost" }}
{{- $authority := genCA (printf "%s authority" $short) 3650 }}
{{- $certificate := genSignedCert $short (list "127.0.0.1" "::1") $hosts 3650 $authority }}
data:
  ca.crt: {{ b64enc $authority.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
{{- end }}
{{- end }}
