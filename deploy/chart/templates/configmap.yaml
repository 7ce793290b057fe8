{{- include "pycluster.restoreDefaults" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "pycluster.fullname" . }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
data:
  # Pods read it when they start for the first time, so those that run need not start again for another number.
  replicas: {{ .Values.replicas | quote }}
  {{- $secret := include "pycluster.secretFiles" . | fromYaml }}
  {{- range $name, $text := include "pycluster.files" . | fromYaml }}
  {{- if not (hasKey $secret $name) }}
  {{- dict $name $text | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
