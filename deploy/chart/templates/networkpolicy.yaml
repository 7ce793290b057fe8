{{- include "pycluster.restoreDefaults" . -}}
{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "pycluster.fullname" . }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "pycluster.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: redis
        - port: metrics
        {{- range $name, $_ := include "pycluster.shardedPorts" . | fromYaml }}
        - port: {{ $name }}
        {{- end }}
        {{- if .Values.proxy.enabled }}
        - port: proxy
        {{- end }}
        {{- if .Values.cluster.enabled }}
        # Cluster clients connect directly to every node in a pod.
        - {port: 7000, endPort: 7999}
        {{- end }}
    - from:
        - podSelector:
            matchLabels: {{- include "pycluster.selector" . | nindent 14 }}
        # Backup jobs read the data directly from the nodes' ports.
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: {{ include "pycluster.fullname" . }}-backup
        {{- if eq .Values.cluster.placement "auto" }}
        # The hook that drains pods connects to the bus.
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: {{ include "pycluster.fullname" . }}-scale-down
        {{- end }}
{{- end }}
