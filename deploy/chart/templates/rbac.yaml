{{- include "pycluster.restoreDefaults" . -}}
{{- if .Values.rbac.create }}
{{- $name := include "pycluster.fullname" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
{{- with (lookup "v1" "ServiceAccount" .Release.Namespace "default").imagePullSecrets }}
# The pull secrets of the namespace's default account, which the chart's other pods use.
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
---
# For the preStop hook, which must distinguish a scale-down from a restart, and reverts an unsafe scale-down.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [{{ quote $name }}], verbs: [get, patch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
    # RBAC has no patterns, and there are more pods than `replicas` during a scale-down.
    resourceNames: [{{ range until (add .Values.replicas 100 | int) }}{{ $name }}-{{ . }}, {{ end }}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
{{- if .Values.rbac.readNodeZone }}
{{- $global := include "pycluster.limitedName" (list . (printf "-zone-%s" (sha256sum .Release.Namespace | trunc 8)) 63) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $global }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $global }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $global }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
{{- end }}
