{{- include "pycluster.restoreDefaults" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pycluster.fullname" . }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  # Any ready pod will do, because it routes clients to the primary.
  selector: {{- include "pycluster.selector" . | nindent 4 }}
  ports:
    - name: redis
      port: {{ .Values.service.port }}
      targetPort: redis
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
    {{- if .Values.cluster.enabled }}
    - name: cluster
      port: {{ .Values.cluster.port }}
      targetPort: cluster
    {{- end }}
    {{- if .Values.proxy.enabled }}
    - name: proxy
      port: {{ .Values.proxy.port }}
      targetPort: proxy
    {{- end }}
{{- range $name, $port := include "pycluster.shardedPorts" . | fromYaml }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pycluster.fullname" $ }}-{{ $name }}
  labels: {{- include "pycluster.labels" $ | nindent 4 }}
spec:
  selector: {{- include "pycluster.selector" $ | nindent 4 }}
  ports:
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pycluster.fullname" . }}-pods
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  # Publish DNS names for unready pods too, because pods must find each other to become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "pycluster.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: cluster, port: 7000, targetPort: cluster}
    - {name: metrics, port: 9121, targetPort: metrics}
    - {name: bus, port: 17000, targetPort: bus}
