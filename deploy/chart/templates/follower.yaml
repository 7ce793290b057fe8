{{- include "pycluster.restoreDefaults" . -}}
{{- if .Values.follower.enabled }}
{{- $follower := .Values.follower }}
{{- $name := include "pycluster.limitedName" (list . "-follower" 63) }}
{{- $selector := dict "app.kubernetes.io/name" $name "app.kubernetes.io/instance" .Release.Name }}
{{- $isSharded := and .Values.cluster.enabled (ne $follower.target "plain") }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  replicas: {{ $follower.replicas }}
  # A new follower runs for a while before an old one stops, so that no change is missed and the cache stays warm.
  minReadySeconds: 15
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- toYaml $selector | nindent 8 }}
      {{- if and .Values.auth.enabled (not .Values.auth.usersExistingSecret) }}
      annotations:
        checksum/passwords: {{ include "pycluster.passwords" . | sha256sum }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- toYaml $selector | nindent 14 }}
      containers:
        - name: follower
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          command:
            {{- include "pycluster.entryPoint" . | nindent 12 }}
            - pycluster
            - follow
          args:
            - {{ printf "--url=%s" (include "pycluster.url" (list . (ternary .Values.cluster.port .Values.service.port $isSharded))) | quote }}
            {{- with $follower.name }}
            - {{ printf "--name=%s" . | quote }}
            {{- end }}
            {{- range $follower.schemas }}
            - {{ printf "--schema=%s" . | quote }}
            {{- end }}
            {{- range $follower.tables }}
            - {{ printf "--table=%s" . | quote }}
            {{- end }}
          # `kubectl describe pod` then shows a configuration error with its SQL.
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - name: PYCLUSTER_FOLLOW_DSN
              valueFrom:
                secretKeyRef: {name: {{ $follower.existingSecret | quote }}, key: {{ $follower.dsnKey | quote }}}
            {{- with $follower.replicasKey }}
            - name: PYCLUSTER_FOLLOW_REPLICAS
              valueFrom:
                secretKeyRef: {name: {{ $follower.existingSecret | quote }}, key: {{ . | quote }}}
            {{- end }}
            {{- with include "pycluster.defaultPasswordKey" . }}
            - name: REDISCLI_AUTH
              valueFrom:
                secretKeyRef:
                  name: {{ include "pycluster.usersSecret" $ }}
                  key: {{ . }}
            {{- end }}
            {{- with $follower.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          resources: {{- toYaml ($follower.resources | default dict) | nindent 12 }}
          {{- if .Values.tls.enabled }}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: {{ include "pycluster.tlsSecret" . }}}
          {{- end }}
{{- if and .Values.podDisruptionBudget.enabled (gt (int $follower.replicas) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # A follower that cannot start must not block the drain of a node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
# A follower accepts no connections. It reaches the cluster at the client ports, which are open to all pods.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  policyTypes: [Ingress]
{{- end }}
{{- end }}
