{{- include "pycluster.restoreDefaults" . -}}
{{- if eq .Values.cluster.placement "auto" }}
{{- $pod := include "pycluster.scaleDownPod" . }}
# Drains the pods that this upgrade or rollback deletes. If their data does not fit on the others, nothing is changed.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "pycluster.jobName" (list . "scale-down" $pod) }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  # `kubectl apply` ignores the delete policy.
  ttlSecondsAfterFinished: 3600
  template: {{- $pod | nindent 4 }}
{{- end }}

{{- define "pycluster.scaleDownPod" -}}
{{- $name := include "pycluster.fullname" . -}}
metadata:
  labels:
    app.kubernetes.io/name: {{ $name }}-scale-down
    app.kubernetes.io/instance: {{ .Release.Name | quote }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{- toYaml .Values.podSecurityContext | nindent 4 }}
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: scale-down
      image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
      command:
        {{- include "pycluster.entryPoint" . | nindent 8 }}
        - python3
        - -c
        - | {{- .Files.Get "files/scale_down.py" | nindent 10 }}
      env:
        - {name: REPLICAS, value: {{ .Values.replicas | quote }}}
        - {name: SCALED_REPLICAS, value: {{ lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | quote }}}
        - {name: DECLARED_FILE, value: /etc/pycluster/replicas}
        - {name: POD_HOSTS, value: {{ printf "%s-{}.%s-pods.%s.svc" $name $name .Release.Namespace | quote }}}
        - {name: SECRET_FILE, value: /secrets/hosts/secret}
        {{- if .Values.tls.enabled }}
        - {name: TLS_CERT, value: /tls/{{ .Values.tls.serverPublicKey }}}
        - {name: TLS_KEY, value: /tls/{{ .Values.tls.serverKey }}}
        - {name: TLS_CA_CERT, value: /tls/{{ .Values.tls.caPublicKey }}}
        {{- end }}
      resources: {{- toYaml .Values.backup.resources | nindent 8 }}
      volumeMounts:
        - {name: config, mountPath: /etc/pycluster, readOnly: true}
        - {name: hosts, mountPath: /secrets/hosts, readOnly: true}
        {{- if .Values.tls.enabled }}
        - {name: tls, mountPath: /tls, readOnly: true}
        {{- end }}
  volumes:
    # The hook runs before Helm updates the ConfigMap, which therefore has the previous `replicas`.
    - name: config
      configMap: {name: {{ $name }}, optional: true}
    - name: hosts
      secret: {secretName: {{ include "pycluster.hostsSecret" . }}}
    {{- if .Values.tls.enabled }}
    - name: tls
      # The upgrade that enables TLS may create this Secret only after the hook has run.
      secret: {secretName: {{ include "pycluster.tlsSecret" . }}, optional: true}
    {{- end }}
{{- end }}
