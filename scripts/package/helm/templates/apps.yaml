{{- /*
Each entry of `apps` gets a secret, and hooks make the cluster agree with it. Nothing here removes an application.

* Before an upgrade, a job adds a new password or ends the old one. So the secret changes only when all servers have confirmed that.
* Before a rollback, a job fails if a secret would go back to a password that has ended.
* After an install, an upgrade or a rollback, a job adds the applications that are missing, and applies their settings.

The secret's key `passwords` has the passwords that the chart has given out and not ended, the newest last.
*/}}
{{- $apps := dict }}
{{- range $name, $app := .Values.apps | default dict }}
{{- /* `--set apps.shop=null` may leave the name behind. */}}
{{- if kindIs "map" $app }}
{{- $_ := set $apps $name $app }}
{{- end }}
{{- end }}
{{- if $apps }}
{{- include "ringcask.checkApps" (list . $apps) }}
{{- $release := include "ringcask.name" . }}
{{- $present := include "ringcask.present" . | fromJson }}
{{- $before_upgrade := list }}
{{- $after_upgrade := list }}
{{- $before_rollback := list }}
{{- $after_rollback := list }}
{{- $given_out := dict }}
{{- range $name, $app := $apps }}
{{- $apply := include "ringcask.applyWords" (list $name $app) | fromYamlArray }}
{{- $add := append $apply "--keep-passwords" }}

{{- if $app.existingSecret }}
{{- /* Whoever takes a line out of that file asks the next upgrade to end the password. */}}
{{- $step := dict "name" $name "secret" $app.existingSecret "key" "passwords" }}
{{- $after_upgrade = append $after_upgrade (merge (dict "words" $apply) $step) }}
{{- $after_rollback = append $after_rollback (merge (dict "words" $add) $step) }}
{{- else }}

{{- $old := dig "appSecrets" $name dict $present | default dict }}
{{- $passwords := dig "data" "passwords" "" $old | b64dec | splitList "\n" | compact }}
{{- $version := $app.passwordVersion | default 1 | int | toString }}
{{- $old_version := dig "metadata" "annotations" "ringcask/password-version" $version $old }}
{{- $is_first := empty $passwords }}
{{- $is_new := and (not $is_first) (ne $version $old_version) }}
{{- /* Later upgrades reuse the value, and a rollback brings it back. Neither asks to end a password. */}}
{{- $was_dropped := eq (dig "metadata" "annotations" "ringcask/drop-old-password" "" $old) "true" }}
{{- $is_drop := and (not $is_first) $app.dropOldPassword (not $was_dropped) }}

{{- if $is_first }}
{{- $passwords = list (printf "rca_%s" (randAlphaNum 32)) }}
{{- else if $is_new }}
{{- if $app.dropOldPassword }}
{{- fail (printf "This would end the password that the clients of %s use now. Set apps.%s.dropOldPassword=false together with the new passwordVersion." $name $name) }}
{{- end }}
{{- /* After a rollback or a failed upgrade, the servers have a password that the application's secret lacks. */}}
{{- $next := dig "nextSecrets" $name dict $present | default dict }}
{{- $password := dig "data" "password" "" $next | b64dec }}
{{- if and $password (not (has $password $passwords)) }}
{{- $next_version := dig "metadata" "annotations" "ringcask/password-version" "" $next }}
{{- if ne $next_version $version }}
{{- fail (printf "Clients of %s may have the password of version %s. Upgrade with apps.%s.passwordVersion=%s first." $name $next_version $name $next_version) }}
{{- end }}
{{- else if gt (len $passwords) 1 }}
{{- fail (printf "%s has two passwords already. When all its clients use the newer one, upgrade once with apps.%s.dropOldPassword=true." $name $name) }}
{{- else }}
{{- $password = printf "rca_%s" (randAlphaNum 32) }}
{{- end }}
{{- $passwords = list (last $passwords) $password }}
{{- else if $is_drop }}
{{- $passwords = list (last $passwords) }}
{{- end }}

{{- $secret := include "ringcask.appSecret" (list $ $name) }}
{{- $next_secret := include "ringcask.nextSecret" (list $ $name) }}
{{- if or $is_new $is_drop }}
{{- $before_upgrade = append $before_upgrade (dict "name" $name "secret" $next_secret "key" "password" "words" (ternary $add $apply $is_new)) }}
{{- end }}
{{- $_ := set $given_out $name (last $passwords | b64enc) }}
{{- $check := list "password" $name "--password-file=/app/passwords" "--check" }}
{{- $before_rollback = append $before_rollback (dict "name" $name "secret" (print $release "-rollback") "key" $name "words" $check) }}
{{- $step := dict "name" $name "secret" $secret "key" "password" "words" $add }}
{{- $after_upgrade = append $after_upgrade $step }}
{{- $after_rollback = append $after_rollback $step }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret }}
  labels: {{- include "ringcask.labels" $ | nindent 4 }}
  annotations:
    # The application outlives its entry, so its password does too.
    helm.sh/resource-policy: keep
    ringcask/password-version: {{ quote $version }}
    ringcask/drop-old-password: {{ $app.dropOldPassword | default false | quote }}
data:
  address: {{ printf "%s://%s:%s@%s:6379" (ternary "rediss" "redis" $.Values.tls.enabled) $name (last $passwords) (include "ringcask.host" $) | b64enc | quote }}
  password: {{ last $passwords | b64enc | quote }}
  passwords: {{ join "\n" $passwords | b64enc | quote }}
{{- if or $is_first $is_new $is_drop }}
---
# The password that the application's secret is about to get. As a hook, this secret outlasts a rollback and a failed upgrade.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $next_secret }}
  labels: {{- include "ringcask.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation
    ringcask/password-version: {{ quote $version }}
data:
  password: {{ last $passwords | b64enc | quote }}
{{- end }}
{{- end }}
{{- end }}

{{- if $before_upgrade }}
{{ include "ringcask.appsJob" (dict "chart" . "name" "passwords" "events" "pre-upgrade" "steps" $before_upgrade "waits" true) }}
{{- end }}
{{ include "ringcask.appsJob" (dict "chart" . "name" "apps" "events" "post-install,post-upgrade" "steps" $after_upgrade "waits" true) }}
{{- if $before_rollback }}
---
# The passwords that a rollback to this revision gives out.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $release }}-rollback
  labels: {{- include "ringcask.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data: {{ toJson $given_out }}
{{- /* It does not wait for health, which the rollback may be meant to bring back. */}}
{{ include "ringcask.appsJob" (dict "chart" . "name" "rollback-check" "events" "pre-rollback" "steps" $before_rollback "retries" 1) }}
{{- end }}
{{ include "ringcask.appsJob" (dict "chart" . "name" "rollback-apps" "events" "post-rollback" "steps" $after_rollback "waits" true) }}
{{- end }}
