{{- include "pycluster.restoreDefaults" . -}}
{{- if .Values.tls.certManager.enabled }}
{{- $name := include "pycluster.fullname" . }}
{{- $issuer := .Values.tls.certManager.issuerRef }}
{{- if not $issuer.name }}
{{- /* A private CA for the release: a self-signed root certificate and an Issuer that signs with it. */}}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-authority
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  isCA: true
  commonName: {{ $name }}
  secretName: {{ $name }}-authority
  duration: 87600h
  privateKey: {algorithm: ECDSA, size: 256}
  issuerRef: {name: {{ $name }}-self, kind: Issuer, group: cert-manager.io}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  ca:
    secretName: {{ $name }}-authority
---
{{- $issuer = dict "name" $name "kind" "Issuer" "group" "cert-manager.io" }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  secretName: {{ include "pycluster.tlsSecret" . }}
  duration: {{ .Values.tls.certManager.duration }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  # Pods also use it as their client certificate when they connect to each other.
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - localhost
    {{- $services := list $name (printf "*.%s-pods" $name) }}
    {{- range $port, $_ := include "pycluster.shardedPorts" $ | fromYaml }}
    {{- $services = append $services (printf "%s-%s" $name $port) }}
    {{- end }}
    {{- range $service := $services }}
    - {{ $service | quote }}
    - {{ printf "%s.%s" $service $.Release.Namespace | quote }}
    - {{ printf "%s.%s.svc" $service $.Release.Namespace | quote }}
    - {{ printf "%s.%s.svc.cluster.local" $service $.Release.Namespace | quote }}
    {{- end }}
  ipAddresses: [127.0.0.1]
  issuerRef: {{- toYaml $issuer | nindent 4 }}
{{- end }}
