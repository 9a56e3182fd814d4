{{- /* A change of this text replaces the pods. `checks.yaml` knows that by its digest. */}}
{{- define "ringcask.serverPod" -}}
metadata: {{- include "ringcask.memberMetadata" (list . "server" .Values.servers) | nindent 2 }}
spec:
  {{- include "ringcask.pod" . | nindent 2 }}
  {{- include "ringcask.placement" (list . "server" .Values.servers) | nindent 2 }}
  terminationGracePeriodSeconds: 90
  initContainers: {{- include "ringcask.users" . | nindent 4 }}
  containers:
    - name: server
      {{- include "ringcask.container" . | nindent 6 }}
      command: [kvserver]
      args:
        {{- include "ringcask.memberArgs" . | nindent 8 }}
        - --advertise=$(POD_NAME).{{ include "ringcask.domain" . }}:5153
        - --bootstrap={{ include "ringcask.ecsNodes" . }}
        - --metrics-port=9153
        - --backup-dir=/data/backups
        - --redis-mode=standalone
        - --sentinel-port=26379
        - --sentinel-name={{ .Values.servers.sentinelName }}
        # An update and a scale-down send the same signal, so only the hook makes a server leave.
        - --stay
        - --wait-after-leave
        {{- range .Values.servers.extraArgs }}
        - {{ quote . }}
        {{- end }}
      env:
        {{- include "ringcask.memberEnv" . | nindent 8 }}
        # Its own server answers also while none is ready.
        - {name: RINGCASK_SERVERS, value: "$(POD_NAME).{{ include "ringcask.domain" . }}:5153,{{ include "ringcask.host" . }}:6379"}
        # A server ignores a variable that it does not know, so this needs no newer image, as the flag would.
        - {name: RINGCASK_SERVER_ONE_ADDRESS, value: "{{ include "ringcask.host" . }}:6379"}
        {{- include "ringcask.items" .Values.servers.extraEnv | indent 8 }}
      ports:
        - {name: data, containerPort: 5153}
        - {name: sentinel, containerPort: 26379}
        - {name: metrics, containerPort: 9153}
      {{- include "ringcask.probes" (list . "/readyz?caught-up") | nindent 6 }}
      resources: {{ toJson .Values.servers.resources }}
      volumeMounts:
        {{- include "ringcask.memberMounts" . | nindent 8 }}
        {{- include "ringcask.items" .Values.servers.extraVolumeMounts | indent 8 }}
  volumes:
    {{- include "ringcask.memberVolumes" . | nindent 4 }}
    {{- include "ringcask.items" .Values.servers.extraVolumes | indent 4 }}
{{- end -}}

apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "ringcask.name" . }}-server
  labels: {{- include "ringcask.selector" (list . "server") | nindent 4 }}
  annotations:
    ringcask/pod-digest: {{ include "ringcask.serverPod" . | sha256sum | quote }}
    ringcask/skip-checks: {{ .Values.skipChecks | default false | quote }}
spec:
  replicas: {{ .Values.servers.replicas }}
  serviceName: {{ include "ringcask.name" . }}-pods
  # The first pod is not ready without the others. Updates still go one by one.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "ringcask.selector" (list . "server") | nindent 6 }}
  template: {{- include "ringcask.serverPod" . | nindent 4 }}
  volumeClaimTemplates: {{- include "ringcask.claim" .Values.servers.storage | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "ringcask.name" . }}-server
  labels: {{- include "ringcask.selector" (list . "server") | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "ringcask.selector" (list . "server") | nindent 6 }}
