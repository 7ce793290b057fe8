{{- define "pycluster.fullname" -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 50 | replace "." "-" | trimAll "-" -}}
{{- else if contains $name .Release.Name -}}
{{- .Release.Name | trunc 50 | replace "." "-" | trimAll "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 50 | replace "." "-" | trimAll "-" -}}
{{- end -}}
{{- end -}}

{{/* Takes a list of the root context, a suffix and a length limit; returns the full name with the suffix. A name above the
limit is shortened, and a digest keeps it unique. */}}
{{- define "pycluster.limitedName" -}}
{{- $name := include "pycluster.fullname" (first .) -}}
{{- $suffix := index . 1 -}}
{{- $available := sub (last .) (len $suffix) | int -}}
{{- if gt (len $name) $available -}}
  {{- $name = printf "%s-%s" (trunc (sub $available 9 | int) $name) (sha256sum $name | trunc 8) -}}
{{- end -}}
{{ $name }}{{ $suffix }}
{{- end -}}

{{/* Takes a list of the root context, a purpose and a pod template; returns the name of a Job. A Job's template is
immutable, so a changed template needs a new name. */}}
{{- define "pycluster.jobName" -}}
{{ include "pycluster.limitedName" (list (first .) (printf "-%s-%s" (index . 1) (sha256sum (last .) | trunc 8)) 63) }}
{{- end -}}

{{/* The number of replicas that must acknowledge a write according to extraConfig; 0 in eventual mode. */}}
{{- define "pycluster.ackReplicas" -}}
{{- $settings := dict -}}
{{- range splitList "\n" (lower .Values.extraConfig) -}}
  {{- with regexFindAll "[^\\s\"']+" . 2 -}}{{- $_ := set $settings (first .) (last .) -}}{{- end -}}
{{- end -}}
{{ ternary (get $settings "ack-replicas" | default 1) 0 (eq (get $settings "consistency") "acknowledged") }}
{{- end -}}

{{- define "pycluster.selector" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride | trunc 63 | trimAll "-." | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "pycluster.labels" -}}
{{ include "pycluster.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end -}}

{{/* The names of the Secrets. */}}
{{- define "pycluster.usersSecret" -}}
{{ .Values.auth.usersExistingSecret | default (include "pycluster.fullname" .) }}
{{- end -}}
{{- define "pycluster.hostsSecret" -}}
{{ .Values.hosts.existingSecret | default (printf "%s-hosts" (include "pycluster.fullname" .)) }}
{{- end -}}
{{- define "pycluster.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "pycluster.fullname" .)) }}
{{- end -}}

{{/* Not empty if auth.aclConfig defines the default user. */}}
{{- define "pycluster.aclConfigHasDefault" -}}
{{ regexFind "(?m)^\\s*user\\s+default\\s" .Values.auth.aclConfig }}
{{- end -}}

{{/* The key of the default user's password in "pycluster.usersSecret"; empty if the Secret has no such key. */}}
{{- define "pycluster.defaultPasswordKey" -}}
{{- with .Values.auth -}}
{{- if and .enabled (or .usersExistingSecret (hasKey .aclUsers "default")) -}}
{{ dig "default" "passwordKey" "" .aclUsers | default "default" }}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The hostname and URL scheme that clients connect to. */}}
{{- define "pycluster.address" -}}
{{ include "pycluster.fullname" . }}.{{ .Release.Namespace }}.svc
{{- end -}}
{{/* The enabled ports that serve all shards and have a Service of their own, as YAML: the Service's port by name. */}}
{{- define "pycluster.shardedPorts" -}}
{{- if .Values.cachePort.enabled }}
cache: {{ .Values.cachePort.port }}
{{- end }}
{{- if .Values.memcachedPort.enabled }}
memcached: {{ .Values.memcachedPort.port }}
{{- end }}
{{- end -}}
{{- define "pycluster.scheme" -}}
{{ ternary "rediss" "redis" .Values.tls.enabled }}
{{- end -}}
{{/* Takes a list of the root context and a port of the Service; returns its URL for a pod that mounts the certificate at /tls. */}}
{{- define "pycluster.url" -}}
{{- $tls := (first .).Values.tls -}}
{{- $options := ternary (printf "?ssl_ca_certs=/tls/%s" $tls.caPublicKey) "" $tls.enabled -}}
{{- if and $tls.enabled $tls.requireClientCertificate -}}
{{- $options = printf "%s&ssl_certfile=/tls/%s&ssl_keyfile=/tls/%s" $options $tls.serverPublicKey $tls.serverKey -}}
{{- end -}}
{{ include "pycluster.scheme" (first .) }}://{{ include "pycluster.address" (first .) }}:{{ last . }}{{ $options }}
{{- end -}}

{{/* Takes a list of the root context, a length and the value that names an existing Secret, and returns a random secret.
Fails without access to Kubernetes, because the result could replace a secret that is in use. With access, even an empty list has fields. */}}
{{- define "pycluster.newSecret" -}}
{{- $root := first . -}}
{{- if not $root.Values.allowNewSecrets -}}
  {{- if not (lookup "v1" "Secret" $root.Release.Namespace "") -}}
    {{- fail (printf "%s: this render cannot read the release's Secrets, so it would replace them with random ones: create a Secret and set this value; for a first installation or a preview, pass --dry-run=server or set allowNewSecrets=true" (last .)) -}}
  {{- end -}}
{{- end -}}
{{ randAlphaNum (index . 1) }}
{{- end -}}

{{/* The data of the password Secret, as YAML. An existing random password is read back from Kubernetes, so it survives
upgrades. The result is cached for the render, because the pods' checksum annotation must match it. */}}
{{- define "pycluster.passwords" -}}
{{- if not (hasKey .Values "_passwords") -}}
  {{- $found := (lookup "v1" "Secret" .Release.Namespace (include "pycluster.fullname" .)).data | default dict -}}
  {{- $passwords := dict "username" "default" -}}
  {{- range $name, $user := .Values.auth.aclUsers -}}
    {{- $key := $user.passwordKey | default $name -}}
    {{- $password := $user.password | default (get $found $key | b64dec) -}}
    {{- if not $password -}}
      {{- $password = include "pycluster.newSecret" (list $ 32 "auth.usersExistingSecret") -}}
    {{- end -}}
    {{- $_ := set $passwords $key $password -}}
    {{- /* Always present, because Kubernetes keeps a key that is removed from stringData. */ -}}
    {{- $_ := set $passwords (printf "%s.additional" $key) ($user.additionalPassword | default "") -}}
    {{- if eq $name "default" -}}
      {{- $login := printf ":%s@" (urlquery $password | replace "+" "%20") -}}
      {{- $_ := set $passwords "REDIS_URL" (printf "%s://%s%s:%v" (include "pycluster.scheme" $) $login (include "pycluster.address" $) $.Values.service.port) -}}
    {{- end -}}
  {{- end -}}
  {{- $_ := set .Values "_passwords" (toYaml $passwords) -}}
{{- end -}}
{{ .Values._passwords }}
{{- end -}}

{{/* The files that pods read at startup. */}}
{{- define "pycluster.shared_state" -}}
{{- range list "start.py" "stop.py" "api_server.py" }}
{{ . }}: |
  {{- $.Files.Get (printf "files/%s" .) | nindent 2 }}
{{- end }}
pycluster.conf: |
  bind *
  bus-port 17000
  metrics-port 9121
  {{- if .Values.tls.enabled }}
  tls-cert-file /tls/{{ .Values.tls.serverPublicKey }}
  tls-key-file /tls/{{ .Values.tls.serverKey }}
  tls-ca-cert-file /tls/{{ .Values.tls.caPublicKey }}
  tls-auth-clients {{ ternary "yes" "no" .Values.tls.requireClientCertificate }}
  {{- end }}
  {{- if not (or .Values.auth.enabled (and .Values.tls.enabled .Values.tls.requireClientCertificate)) }}
  protected-mode no
  {{- end }}
  {{- .Values.extraConfig | nindent 2 }}
users.json: |
  {{- $users := list }}
  {{- if .Values.auth.enabled }}
  {{- range $name, $user := .Values.auth.aclUsers }}
  {{- $users = append $users (dict "name" $name "key" ($user.passwordKey | default $name) "permissions" $user.permissions) }}
  {{- end }}
  {{- else }}
  {{- $users = list (dict "name" "default" "key" "" "permissions" "~* &* +@all") }}
  {{- end }}
  {{- toJson $users | nindent 2 }}
acl.conf: |
  {{- ternary .Values.auth.aclConfig "" .Values.auth.enabled | nindent 2 }}
{{- end -}}

{{/* The files of "pycluster.shared_state" that may contain a password or its hash, as YAML; empty if there are none. They go into a
Secret instead of the ConfigMap. The patterns are broad on purpose: a harmless file in the Secret costs nothing. */}}
{{- define "pycluster.secretFiles" -}}
{{- $files := include "pycluster.shared_state" . | fromYaml -}}
{{- $secret := dict -}}
{{- if trim (get $files "acl.conf") -}}
  {{- $_ := set $secret "acl.conf" (get $files "acl.conf") -}}
{{- end -}}
{{- if regexMatch "(?i)pass|(master|primary)auth|secret|user|@" .Values.extraConfig -}}
  {{- $_ := set $secret "pycluster.conf" (get $files "pycluster.conf") -}}
{{- end -}}
{{- range .Values.auth.aclUsers -}}
  {{- if regexMatch "[<>#!]" (toString .permissions) -}}
    {{- $_ := set $secret "users.json" (get $files "users.json") -}}
  {{- end -}}
{{- end -}}
{{- with $secret }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/* The start of a container's command. The kernel would discard an unblocked SIGTERM until PID 1 has a handler. */}}
{{- define "pycluster.entryPoint" -}}
- env
- --block-signal=TERM
{{- end }}
