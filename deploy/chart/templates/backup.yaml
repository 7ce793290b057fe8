{{- include "pycluster.restoreDefaults" . -}}
{{- if .Values.backup.enabled }}
{{- $name := include "pycluster.fullname" . }}
{{- $claim := .Values.backup.existingClaim | default (printf "%s-backup" $name) }}
{{- if not .Values.backup.existingClaim }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.storageClass }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.backup.size }}}
---
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "pycluster.limitedName" (list . "-backup" 52) }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        {{- $script := .Files.Get "files/backup.sh" }}
        {{- include "pycluster.backupPod" (dict "root" . "script" $script "claim" $claim) | nindent 8 }}
{{- with .Values.backup.restore }}
---
apiVersion: batch/v1
kind: Job
metadata:
  # Jobs are immutable, so the name depends on the backup being restored.
  name: {{ include "pycluster.limitedName" (list $ (printf "-restore-%s" (sha256sum . | trunc 8)) 63) }}
  labels: {{- include "pycluster.labels" $ | nindent 4 }}
spec:
  backoffLimit: 3
  template:
    {{- $script := $.Files.Get "files/restore.sh" }}
    {{- include "pycluster.backupPod" (dict "root" $ "script" $script "claim" $claim) | nindent 4 }}
{{- end }}
{{- end }}
