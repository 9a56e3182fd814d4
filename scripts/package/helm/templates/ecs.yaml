{{- /* A change of this text replaces the pods. `checks.yaml` knows that by its digest. */}}
{{- define "ringcask.ecsPod" -}}
metadata: {{- include "ringcask.memberMetadata" (list . "ecs" .Values.ecs) | nindent 2 }}
spec:
  {{- include "ringcask.pod" . | nindent 2 }}
  {{- include "ringcask.placement" (list . "ecs" .Values.ecs) | nindent 2 }}
  terminationGracePeriodSeconds: 90
  initContainers: {{- include "ringcask.users" . | nindent 4 }}
  containers:
    - name: ecs
      {{- include "ringcask.container" . | nindent 6 }}
      command: [ecs]
      args:
        {{- include "ringcask.memberArgs" . | nindent 8 }}
        - --advertise=$(POD_NAME).{{ include "ringcask.domain" . }}:5152
        - --join={{ include "ringcask.ecsNodes" . }}
        - --metrics-port=9152
        - --rejoin-grace-ms={{ mul .Values.ecs.rejoinGraceSeconds 1000 }}
        {{- if not (kindIs "invalid" .Values.ecs.maxFormatLevel) }}
        - --max-format-level={{ .Values.ecs.maxFormatLevel }}
        {{- end }}
        {{- with .Values.ecs.pin }}
        - --pin={{ join "," . }}
        {{- end }}
        {{- range .Values.ecs.extraArgs }}
        - {{ quote . }}
        {{- end }}
      env:
        {{- include "ringcask.memberEnv" . | nindent 8 }}
        {{- include "ringcask.serviceEnv" . | nindent 8 }}
        {{- include "ringcask.items" .Values.ecs.extraEnv | indent 8 }}
      ports:
        - {name: ecs, containerPort: 5152}
        - {name: metrics, containerPort: 9152}
      {{- include "ringcask.probes" (list . "/readyz") | nindent 6 }}
      resources: {{ toJson .Values.ecs.resources }}
      volumeMounts:
        {{- include "ringcask.memberMounts" . | nindent 8 }}
        {{- include "ringcask.items" .Values.ecs.extraVolumeMounts | indent 8 }}
  volumes:
    {{- include "ringcask.memberVolumes" . | nindent 4 }}
    {{- include "ringcask.items" .Values.ecs.extraVolumes | indent 4 }}
{{- end -}}

apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "ringcask.name" . }}-ecs
  labels: {{- include "ringcask.selector" (list . "ecs") | nindent 4 }}
  annotations: {ringcask/pod-digest: {{ include "ringcask.ecsPod" . | sha256sum | quote }}}
spec:
  replicas: {{ .Values.ecs.replicas }}
  serviceName: {{ include "ringcask.name" . }}-pods
  # The first pod is not ready without the others. Updates still go one by one.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "ringcask.selector" (list . "ecs") | nindent 6 }}
  template: {{- include "ringcask.ecsPod" . | nindent 4 }}
  volumeClaimTemplates: {{- include "ringcask.claim" .Values.ecs.storage | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "ringcask.name" . }}-ecs
  labels: {{- include "ringcask.selector" (list . "ecs") | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "ringcask.selector" (list . "ecs") | nindent 6 }}
