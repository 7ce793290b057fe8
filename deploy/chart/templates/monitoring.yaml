{{- include "pycluster.restoreDefaults" . -}}
{{- $name := include "pycluster.fullname" . }}
{{- with .Values.metrics.podMonitor }}
{{- if .enabled }}
{{- $login := deepCopy .basicAuth }}
{{- with include "pycluster.defaultPasswordKey" $ }}
{{- $login = merge $login (dict "password" (dict "name" (include "pycluster.usersSecret" $) "key" .)) }}
{{- end }}
{{- if and $.Values.auth.enabled $login.password (not $login.username) }}
{{- $_ := set $login "username" (dict "name" (printf "%s-metrics" $name) "key" "username") }}
# A PodMonitor reads the user name from a Secret too, and auth.usersExistingSecret has only passwords.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-metrics
  labels: {{- include "pycluster.labels" $ | nindent 4 }}
stringData:
  username: default
---
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge (deepCopy .labels) (include "pycluster.labels" $ | fromYaml) | toYaml | nindent 4 }}
  {{- with .annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    matchLabels: {{- include "pycluster.selector" $ | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: {{ .interval }}
      # Keep the exported `instance` label, which is the node's address rather than the scrape target's.
      honorLabels: true
      {{- if and $.Values.auth.enabled $login }}
      basicAuth: {{- toYaml $login | nindent 8 }}
      {{- end }}
      {{- if $.Values.tls.enabled }}
      {{- $files := include "pycluster.tlsSecret" $ }}
      scheme: https
      tlsConfig:
        serverName: {{ include "pycluster.address" $ }}
        ca:
          secret: {name: {{ $files }}, key: {{ $.Values.tls.caPublicKey }}}
        {{- if $.Values.tls.requireClientCertificate }}
        cert:
          secret: {name: {{ $files }}, key: {{ $.Values.tls.serverPublicKey }}}
        keySecret: {name: {{ $files }}, key: {{ $.Values.tls.serverKey }}}
        {{- end }}
      {{- end }}
{{- end }}
{{- end }}
{{- with .Values.metrics.prometheusRule }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- merge (deepCopy .labels) (include "pycluster.labels" $ | fromYaml) | toYaml | nindent 4 }}
  {{- with .annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- $.Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
{{- end }}
