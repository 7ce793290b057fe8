{{/* Restores the defaults of empty values. Every template includes this first.

Helm removes a key that is null, such as `auth:` followed only by comments, together with its default, and templates cannot
read values.yaml. Keys whose absence is meaningful, such as `resources` and `podSecurityContext`, are not listed. */}}
{{- define "pycluster.restoreDefaults" -}}
{{- include "pycluster.addMissing" (list .Values (include "pycluster.defaults" . | fromYaml)) -}}
{{- if kindIs "invalid" .Values.cluster.replicasPerShard -}}
  {{- $acks := include "pycluster.ackReplicas" . | int -}}
  {{- $_ := set .Values.cluster "replicasPerShard" (min (add1 $acks) (sub .Values.replicas 1) | max 1 $acks) -}}
{{- end -}}
{{- if not (hasKey .Values.auth "aclUsers") -}}
  {{- $users := dict "default" (dict "permissions" "~* &* +@all") -}}
  {{- $_ := set .Values.auth "aclUsers" (ternary dict $users (not (empty (include "pycluster.aclConfigHasDefault" .)))) -}}
{{- end -}}
{{- end -}}

{{/* Takes a list of two dictionaries, and recursively copies into the first what only the second has.
Unlike `merge`, it keeps false, 0 and "". */}}
{{- define "pycluster.addMissing" -}}
{{- $target := first . -}}
{{- range $key, $default := last . -}}
  {{- if kindIs "invalid" (index $target $key) -}}
    {{- $_ := set $target $key $default -}}
  {{- else if kindIs "map" $default -}}
    {{- include "pycluster.addMissing" (list (index $target $key) $default) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "pycluster.defaults" -}}
image: {repository: pycluster, tag: latest, pullPolicy: IfNotPresent}
replicas: 3
maxmemory: ""
maxmemoryPolicy: noeviction
extraConfig: ""
persistence: {enabled: true, size: 8Gi, accessModes: [ReadWriteOnce]}
auth: {enabled: true, aclConfig: ""}
service: {type: ClusterIP, port: 6379}
redisPort: {timeout: 5}
cachePort: {enabled: false, port: 6380, timeout: 5}
memcachedPort: {enabled: false, port: 11211, timeout: 5}
cluster: {enabled: false, port: 7000, shards: 3, placement: manual, maxmemoryPolicy: ""}
proxy: {enabled: false, port: 6380, target: cluster, transactions: atomic, timeout: 5, workers: 1}
tls:
  enabled: false
  serverPublicKey: tls.crt
  serverKey: tls.key
  caPublicKey: ca.crt
  requireClientCertificate: false
  certManager:
    issuerRef: {kind: Issuer, group: cert-manager.io}
    duration: 2160h
metrics:
  podMonitor: {labels: {}, basicAuth: {}}
  prometheusRule: {labels: {}}
backup: {schedule: "0 3 * * *", keep: 7, size: 8Gi, restore: "", restoreAttempt: 0, lost: {slots: "", port: false}, resources: {}}
follower: {enabled: false, existingSecret: "", dsnKey: dsn, replicasKey: "", name: "", target: "", replicas: 2}
podDisruptionBudget: {enabled: true, maxUnavailable: 1}
rbac: {create: true, readNodeZone: false}
networkPolicy: {}
hosts: {}
terminationGracePeriodSeconds: 660
{{- end -}}
