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
        {{- $release := printf "%s/%s" .Release.Namespace $name }}
        {{- $owners := dict "RELEASE" $release "CLAIM_OWNER" (ternary $release "unknown" (not .Values.backup.existingClaim)) }}
        {{- include "pycluster.backupPod" (dict "root" . "script" $script "claim" $claim "env" $owners) | nindent 8 }}
{{- if or .Values.backup.restore (not .Values.backup.existingClaim) }}
{{- /* With WaitForFirstConsumer storage, the claim stays pending until a pod mounts it, which would block `helm --wait`. */}}
{{- $job := dict "purpose" "bind-backup" "script" "test -w \"$BACKUPS\"" }}
{{- with .Values.backup.restore }}
  {{- $attempt := int $.Values.backup.restoreAttempt }}
  {{- $env := dict "RESTORE" . "ATTEMPT" $attempt "RELEASE" (printf "%s/%s" $.Release.Namespace $name) }}
  {{- $lost := $.Values.backup.lost }}
  {{- $isPartial := or $lost.slots $lost.port }}
  {{- $_ := set $env "SERVER_SLOTS" (ternary "0-16383" "" (or $lost.port (not $isPartial))) }}
  {{- $_ := set $env "CLUSTER_SLOTS" (ternary "0-16383" $lost.slots (not $isPartial)) }}
  {{- $job = dict "purpose" "restore" "script" ($.Files.Get "files/restore.sh") "env" $env }}
{{- end }}
{{- $pod := include "pycluster.backupPod" (dict "root" . "script" $job.script "claim" $claim "env" $job.env "needsJobUid" .Values.backup.restore) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "pycluster.jobName" (list . $job.purpose $pod) }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  # The retries span about ten minutes, in which the pods of a new release can start.
  backoffLimit: 6
  template: {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
