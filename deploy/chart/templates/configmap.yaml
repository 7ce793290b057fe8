{{- include "pycluster.restoreDefaults" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "pycluster.fullname" . }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
data:
  # Only new pods and the hooks read this, so changing it does not restart running pods.
  replicas: {{ .Values.replicas | quote }}
  {{- $secret := include "pycluster.secretFiles" . | fromYaml }}
  {{- range $name, $text := include "pycluster.shared_state" . | fromYaml }}
  {{- if not (hasKey $secret $name) }}
  {{- dict $name $text | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
