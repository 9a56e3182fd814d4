{{/* `helm upgrade --reuse-values` leaves out the values that an older chart lacked, so templates must do without them. */}}

{{/* The start of all names. A pod's name and its revision's hash must fit into a label. */}}
{{- define "ringcask.name" -}}
{{- $name := ternary .Release.Name (printf "%s-ringcask" .Release.Name) (contains "ringcask" .Release.Name) -}}
{{- $name | trunc 40 | trimSuffix "-" -}}
{{- end }}

{{/* The name of the service for clients, which all certificates have. */}}
{{- define "ringcask.host" -}}
{{ include "ringcask.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* What follows a pod's name in its host name. */}}
{{- define "ringcask.domain" -}}
{{ include "ringcask.name" . }}-pods.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "ringcask.labels" -}}
app.kubernetes.io/name: ringcask
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Takes a list: the chart, and `server`, `ecs` or `job`. */}}
{{- define "ringcask.selector" -}}
{{ include "ringcask.labels" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "ringcask.secret" -}}
{{ .Values.auth.existingSecret | default (include "ringcask.name" .) }}
{{- end }}

{{/* Takes a list: the chart, and the name of an application. */}}
{{- define "ringcask.appSecret" -}}
{{ include "ringcask.name" (first .) }}-app-{{ last . }}
{{- end }}

{{/* Takes the same. */}}
{{- define "ringcask.nextSecret" -}}
{{ include "ringcask.name" (first .) }}-next-{{ last . }}
{{- end }}

{{/* How many copies each slot has. */}}
{{- define "ringcask.copies" -}}
{{ regexFind "--replicas[= ][0-9]+" (join " " .Values.ecs.extraArgs) | regexFind "[0-9]+" | default 3 }}
{{- end }}

{{- define "ringcask.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "ringcask.name" .)) }}
{{- end }}

{{- define "ringcask.ecsNodes" -}}
{{- range $index := until (int .Values.ecs.replicas) -}}
{{ if $index }},{{ end }}{{ include "ringcask.name" $ }}-ecs-{{ $index }}.{{ include "ringcask.domain" $ }}:5152
{{- end -}}
{{- end }}

{{/* What every pod has. */}}
{{- define "ringcask.pod" -}}
automountServiceAccountToken: false
# Kubernetes would set variables such as RINGCASK_SERVER_PORT for services, which the programs take for flags.
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not .Values.platformChoosesUser }}
{{- $context = merge $context (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) }}
{{- end }}
securityContext: {{ mergeOverwrite $context (.Values.podSecurityContext | default dict) | toJson }}
{{- end }}

{{/* What every container has. */}}
{{- define "ringcask.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{ mergeOverwrite $context (.Values.securityContext | default dict) | toJson }}
{{- end }}

{{/* Takes a list: the chart, the component, and its values. The chart's own labels win. */}}
{{- define "ringcask.memberMetadata" -}}
{{- $values := last . -}}
labels: {{ merge (include "ringcask.selector" (initial .) | fromYaml) ($values.podLabels | default dict) | toJson }}
annotations: {{ $values.podAnnotations | default dict | toJson }}
{{- end }}

{{/* Takes a list of a component's values, and writes its items. */}}
{{- define "ringcask.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* What the pod of every job has. */}}
{{- define "ringcask.jobPod" -}}
metadata:
  labels: {app.kubernetes.io/name: ringcask-job, ringcask/release: {{ .Release.Name | quote }}}
spec:
  {{- include "ringcask.pod" . | nindent 2 }}
  restartPolicy: Never
  nodeSelector: {{ (.Values.jobs).nodeSelector | default dict | toJson }}
  tolerations: {{ (.Values.jobs).tolerations | default list | toJson }}
{{- end }}

{{/* What the containers of every job have. */}}
{{- define "ringcask.jobContainer" -}}
{{ include "ringcask.container" . }}
resources: {{ (.Values.jobs).resources | default dict | toJson }}
{{- end }}

{{/* The variable with which kvclient finds the servers that are ready. */}}
{{- define "ringcask.serviceEnv" -}}
- {name: RINGCASK_SERVERS, value: "{{ include "ringcask.host" . }}:6379"}
{{- end }}

{{/* The variables with which kvclient is the administrator. */}}
{{- define "ringcask.clientEnv" -}}
{{- if .Values.auth.enabled }}
- {name: RINGCASK_USER, value: admin}
- name: RINGCASK_PASSWORD
  valueFrom:
    secretKeyRef: {name: {{ include "ringcask.secret" . | quote }}, key: admin-password}
{{- end }}
{{- if .Values.tls.enabled }}
- {name: RINGCASK_TLS_CA, value: /tls/ca.crt}
- {name: RINGCASK_TLS_NAME, value: {{ include "ringcask.host" . | quote }}}
{{- end }}
{{- end }}

{{/* The variables of a server or a node. With them `kubectl exec … kvclient` is the administrator. */}}
{{- define "ringcask.memberEnv" -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: ZONE
  {{- if .Values.spreadOverZones }}
  # Kubernetes copies this label from the pod's host.
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
  {{- else }}
  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
  {{- end }}
{{ include "ringcask.clientEnv" . }}
{{- end }}

{{/* The flags that servers and nodes of the ECS share. */}}
{{- define "ringcask.memberArgs" -}}
{{- /* `kubectl port-forward` needs the loopback. A pod's own name is in its /etc/hosts, so no cache has an old address for it. */}}
{{- $address := .Values.listenAddress | default "0.0.0.0" -}}
- "--address={{ $address }}"
- --zone=$(ZONE)
- --dir=/data/store
- "--metrics-address={{ $address }}"
- --secret-file=/secret/cluster-secret
{{- if .Values.auth.enabled }}
- --users=/users/users
{{- else }}
- --insecure
{{- end }}
{{- if .Values.tls.enabled }}
- --tls-cert=/tls/tls.crt
- --tls-key=/tls/tls.key
- --tls-ca=/tls/ca.crt
{{- end }}
{{- end }}

{{/* The containers that write the file of users. */}}
{{- define "ringcask.users" -}}
{{- if .Values.auth.enabled }}
{{- range $user := list (list "default" "password" "read" "write") (list "admin" "admin-password" "read" "write" "admin") }}
- name: user-{{ first $user }}
  {{- include "ringcask.container" $ | nindent 2 }}
  command: {{ concat (list "kvclient" "passwd" "/users/users" (first $user)) (slice $user 2) | toJson }}
  env:
    - name: RINGCASK_NEW_PASSWORD
      valueFrom:
        secretKeyRef: {name: {{ include "ringcask.secret" $ | quote }}, key: {{ index $user 1 }}}
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 128Mi}
  volumeMounts:
    - {name: users, mountPath: /users}
{{- end }}
{{- end }}
{{- end }}

{{- define "ringcask.memberMounts" -}}
- {name: data, mountPath: /data}
- {name: tmp, mountPath: /tmp}
- {name: secret, mountPath: /secret, readOnly: true}
- {name: users, mountPath: /users, readOnly: true}
{{- if .Values.tls.enabled }}
- {name: tls, mountPath: /tls, readOnly: true}
{{- end }}
{{- end }}

{{- define "ringcask.memberVolumes" -}}
- name: secret
  secret:
    secretName: {{ include "ringcask.secret" . | quote }}
    defaultMode: 0440
    items: [{key: cluster-secret, path: cluster-secret}]
- name: tmp
  emptyDir: {}
- name: users
  emptyDir: {medium: Memory, sizeLimit: 1Mi}
{{- if .Values.tls.enabled }}
- name: tls
  secret: {secretName: {{ include "ringcask.tlsSecret" . | quote }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{/* The volume of a job that only trusts the servers. */}}
{{- define "ringcask.authorityVolume" -}}
- name: tls
  {{- if .Values.tls.enabled }}
  secret:
    secretName: {{ include "ringcask.tlsSecret" . | quote }}
    items: [{key: ca.crt, path: ca.crt}]
  {{- else }}
  emptyDir: {}
  {{- end }}
{{- end }}

{{/* Takes a list: the chart, and the path of the readiness probe. */}}
{{- define "ringcask.probes" -}}
{{- $scheme := ternary "HTTPS" "HTTP" (first .).Values.tls.enabled -}}
# It answers while a large store is opened, so no startup probe is needed.
livenessProbe:
  httpGet: {path: /healthz, port: metrics, scheme: {{ $scheme }}}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: {{ last . | quote }}, port: metrics, scheme: {{ $scheme }}}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 3
{{- end }}

{{/* Takes a list: the chart, the component, and its values. */}}
{{- define "ringcask.placement" -}}
{{- $values := last . -}}
{{- $selector := include "ringcask.selector" (initial .) | fromYaml -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) -}}
affinity:
  podAntiAffinity:
    {{- if eq (first .).Values.spread "hard" }}
    requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
    {{- else }}
    preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]
    {{- end }}
{{- if (first .).Values.spreadOverZones }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq (first .).Values.spread "hard") }}
    labelSelector: {matchLabels: {{ toJson $selector }}}
{{- end }}
nodeSelector: {{ toJson $values.nodeSelector }}
tolerations: {{ toJson $values.tolerations }}
{{- end }}

{{/* Takes a component's `storage`. */}}
{{- define "ringcask.claim" -}}
- metadata: {name: data}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .className }}
    storageClassName: {{ . | quote }}
    {{- end }}
    resources:
      requests: {storage: {{ .size | quote }}}
{{- end }}
