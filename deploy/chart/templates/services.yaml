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
  # Any pod that is ready: it brings clients to the one that has the data.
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
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pycluster.fullname" . }}-pods
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  # The pods' names, also before they serve: they have to find each other for that.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "pycluster.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: cluster, port: 7000, targetPort: cluster}
    - {name: metrics, port: 9121, targetPort: metrics}
    - {name: bus, port: 17000, targetPort: bus}
