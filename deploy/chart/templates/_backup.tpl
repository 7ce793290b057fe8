{{/* The pod template of a Job that runs `script` with the backup volume mounted, and with the optional variables in `env`.
`needsJobUid` adds the variable JOB_UID. */}}
{{- define "pycluster.backupPod" -}}
{{- $values := .root.Values -}}
metadata:
  labels:
    app.kubernetes.io/name: {{ include "pycluster.fullname" .root }}-backup
    app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  securityContext: {{- toYaml $values.podSecurityContext | nindent 4 }}
  {{- with $values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: backup
      image: "{{ $values.image.repository }}:{{ $values.image.tag }}"
      imagePullPolicy: {{ $values.image.pullPolicy }}
      securityContext: {{- toYaml $values.securityContext | nindent 8 }}
      command:
        - sh
        - -c
        - | {{- print (.root.Files.Get "files/job_signals.sh") .script | nindent 10 }}
      env:
        - {name: BACKUPS, value: /backups}
        - {name: KEEP, value: {{ $values.backup.keep | quote }}}
        {{- range $name, $value := .env }}
        - {name: {{ $name }}, value: {{ quote $value }}}
        {{- end }}
        {{- if .needsJobUid }}
        - name: JOB_UID
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['batch.kubernetes.io/controller-uid']"}}
        {{- end }}
        - {name: TMPDIR, value: /tmp}
        # service.port and the cluster port serve separate keyspaces, so each is backed up to its own directory.
        - {name: SERVER, value: {{ include "pycluster.url" (list .root $values.service.port) | quote }}}
        {{- if $values.cluster.enabled }}
        - {name: CLUSTER, value: {{ include "pycluster.url" (list .root $values.cluster.port) | quote }}}
        {{- end }}
        {{- with include "pycluster.defaultPasswordKey" .root }}
        - name: REDISCLI_AUTH
          valueFrom:
            secretKeyRef:
              name: {{ include "pycluster.usersSecret" $.root }}
              key: {{ . }}
        {{- end }}
      resources: {{- toYaml $values.backup.resources | nindent 8 }}
      volumeMounts:
        - {name: backups, mountPath: /backups}
        - {name: tmp, mountPath: /tmp}
        {{- if $values.tls.enabled }}
        - {name: tls, mountPath: /tls, readOnly: true}
        {{- end }}
  volumes:
    - name: backups
      persistentVolumeClaim: {claimName: {{ .claim }}}
    - name: tmp
      emptyDir: {}
    {{- if $values.tls.enabled }}
    - name: tls
      secret: {secretName: {{ include "pycluster.tlsSecret" .root }}}
    {{- end }}
{{- end }}
