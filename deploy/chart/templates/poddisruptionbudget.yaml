{{- include "pycluster.restoreDefaults" . -}}
{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "pycluster.fullname" . }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ .Values.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels: {{- include "pycluster.selector" . | nindent 6 }}
{{- end }}
