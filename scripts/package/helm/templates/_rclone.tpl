{{/* What a pod needs to reach a remote. `rclone` stands for the values of that name. */}}

{{/* Takes the values `backup` or `history`, and returns their `rclone` as JSON. Values that are reused from an older chart lack the image. */}}
{{- define "ringcask.rcloneValues" -}}
{{- $rclone := deepCopy (.rclone | default dict) }}
{{- if not (hasKey $rclone "image") }}
{{- $_ := set $rclone "image" "rclone/rclone:1.71" }}
{{- end }}
{{- toJson $rclone }}
{{- end }}

{{/* Takes a list: the chart, and `rclone`. Copies the program and the root certificates from its image into the volume `rclone`. */}}
{{- define "ringcask.rcloneInit" -}}
{{- $rclone := last . }}
{{- if and $rclone.remote $rclone.image -}}
initContainers:
  - name: rclone
    {{- omit (include "ringcask.jobContainer" (first .) | fromYaml) "image" "imagePullPolicy" | toYaml | nindent 4 }}
    image: {{ quote $rclone.image }}
    command: [sh, -c, 'cp -f "`command -v rclone`" /etc/ssl/certs/ca-certificates.crt /rclone']
    volumeMounts: [{name: rclone, mountPath: /rclone}]
{{- end }}
{{- end }}

{{/* Takes `rclone`. */}}
{{- define "ringcask.rcloneEnv" -}}
{{- if .remote -}}
- {name: HOME, value: /rclone}
{{- if .image }}
- {name: PATH, value: "/rclone:/usr/local/bin:/usr/bin:/bin"}
- {name: SSL_CERT_FILE, value: /rclone/ca-certificates.crt}
{{- end }}
{{- end }}
{{- end }}
