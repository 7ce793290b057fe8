{{- include "pycluster.restoreDefaults" . -}}
{{- include "pycluster.check" . }}
{{- if and .Values.auth.enabled (not .Values.auth.usersExistingSecret) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "pycluster.fullname" . }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
  annotations:
    # Keep the passwords when the release is reinstalled.
    helm.sh/resource-policy: keep
stringData: {{- include "pycluster.passwords" . | nindent 2 }}
{{- end }}
{{- if not .Values.hosts.existingSecret }}
{{- $found := (lookup "v1" "Secret" .Release.Namespace (include "pycluster.hostsSecret" .)).data | default dict }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "pycluster.hostsSecret" . }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and their data is tied to this secret.
    helm.sh/resource-policy: keep
# Pods with different secrets could not authenticate to each other.
immutable: true
data:
  secret: {{ with get $found "secret" }}{{ . }}{{ else }}{{ include "pycluster.newSecret" (list $ 64 "hosts.existingSecret") | b64enc }}{{ end }}
{{- end }}
{{- with include "pycluster.secretFiles" . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "pycluster.fullname" $ }}-config
  labels: {{- include "pycluster.labels" $ | nindent 4 }}
# Not stringData: an upgrade does not remove the keys that were written that way.
data:
  {{- range $name, $text := fromYaml . }}
  {{ $name }}: {{ b64enc $text }}
  {{- end }}
{{- end }}
