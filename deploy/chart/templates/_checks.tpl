{{/* Validation that the values schema cannot express. Each failure message includes the fix. */}}
{{- define "pycluster.check" -}}
{{- $name := include "pycluster.fullname" . -}}
{{- $ofKubernetes := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 "Ei" 1152921504606846976 -}}
{{- with .Values.auth -}}
  {{- if and .enabled (not (hasKey .aclUsers "default")) (not (include "pycluster.aclConfigHasDefault" $)) -}}
    {{- fail "auth: without a user `default`, anyone could connect: define it in aclUsers or aclConfig" -}}
  {{- end -}}
{{- end -}}
{{- if not .Values.persistence.enabled -}}
  {{- fail "persistence: a pod needs a volume to store its identity: keep persistence.enabled=true; for a cache, a small volume is enough" -}}
{{- end -}}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) (not .Values.tls.certManager.enabled) -}}
  {{- fail "tls: the certificate is missing: set tls.existingSecret or tls.certManager.enabled" -}}
{{- end -}}
{{- if and .Values.tls.certManager.enabled (not .Values.tls.enabled) -}}
  {{- fail "tls.certManager requires tls.enabled" -}}
{{- end -}}
{{- range $port, $_ := include "pycluster.shardedPorts" . | fromYaml -}}
  {{- if not $.Values.cluster.enabled -}}
    {{- fail (printf "%sPort: there are no shards to serve: set cluster.enabled=true" $port) -}}
  {{- end -}}
{{- end -}}
{{- $isAuto := eq .Values.cluster.placement "auto" -}}
{{- if and $isAuto (not .Values.cluster.enabled) -}}
  {{- fail "cluster.placement: there are no shards to place: set cluster.enabled=true" -}}
{{- end -}}
{{- if and $isAuto (le (int .Values.replicas) (int .Values.cluster.replicasPerShard)) -}}
  {{- fail "cluster.replicasPerShard: each copy of a shard needs a pod of its own: raise replicas" -}}
{{- end -}}
{{- if and $isAuto (lt (int .Values.cluster.replicasPerShard) (include "pycluster.ackReplicas" . | int)) -}}
  {{- fail "cluster.replicasPerShard: there would be too few replicas to acknowledge a write: raise it, or leave it empty" -}}
{{- end -}}
{{- if and .Values.backup.lost.slots (not .Values.cluster.enabled) -}}
  {{- fail "backup.lost.slots: there are no shards to restore: set cluster.enabled=true" -}}
{{- end -}}
{{- if and .Values.rbac.readNodeZone (not .Values.rbac.create) -}}
  {{- fail "rbac.readNodeZone requires rbac.create" -}}
{{- end -}}
{{- if .Values.proxy.enabled -}}
  {{- if and (eq .Values.proxy.target "cluster") (not .Values.cluster.enabled) -}}
    {{- fail "proxy: there are no shards to serve: set cluster.enabled=true, or set proxy.target=plain to serve the data at service.port" -}}
  {{- end -}}
  {{- if or (eq (int .Values.proxy.port) (int .Values.service.port)) (and .Values.cluster.enabled (eq (int .Values.proxy.port) (int .Values.cluster.port))) -}}
    {{- fail "proxy.port must differ from service.port and cluster.port" -}}
  {{- end -}}
{{- end -}}
{{- if .Values.follower.enabled -}}
  {{- if not .Values.follower.existingSecret -}}
    {{- fail "follower: the connection string is missing: store it in a Secret, and set follower.existingSecret" -}}
  {{- end -}}
  {{- if not (or .Values.follower.tables .Values.follower.schemas) -}}
    {{- fail "follower: there are no tables to follow: set follower.tables or follower.schemas" -}}
  {{- end -}}
  {{- if and (eq .Values.follower.target "cluster") (not .Values.cluster.enabled) -}}
    {{- fail "follower: there are no shards: set cluster.enabled=true, or set follower.target=plain" -}}
  {{- end -}}
{{- end -}}
{{- $limit := dig "limits" "memory" "" (.Values.resources | default dict) -}}
{{- if and .Values.maxmemory $limit -}}
  {{- $ofRedis := dict "k" 1e3 "m" 1e6 "g" 1e9 "kb" 1024 "mb" 1048576 "gb" 1073741824 "ki" 1024 "mi" 1048576 "gi" 1073741824 "kib" 1024 "mib" 1048576 "gib" 1073741824 -}}
  {{- $wanted := include "pycluster.bytes" (list (lower .Values.maxmemory) $ofRedis) | float64 -}}
  {{- if ge $wanted (include "pycluster.bytes" (list (toString $limit) $ofKubernetes) | float64) -}}
    {{- fail (printf "maxmemory: %s does not fit into resources.limits.memory, which is %v: raise the limit, or leave maxmemory empty" .Values.maxmemory $limit) -}}
  {{- end -}}
{{- end -}}
{{- $elsewhere := dict "maxmemory" "maxmemory" "maxmemory-policy" "maxmemoryPolicy" "user" "auth.aclConfig" "requirepass" "auth.aclUsers.default.password" "plain-port" "service.port" "redis-port" "redisPort.enabled" "cache-port" "cachePort.enabled" "proxy-port" "proxy.enabled" "proxy-workers" "proxy.workers" "nodes" "cluster.shards" "replicas" "replicas" "placement" "cluster.placement" -}}
{{- range $setting, $value := $elsewhere -}}
  {{- if regexMatch (printf "(?mi)^\\s*%s\\s" $setting) $.Values.extraConfig -}}
    {{- fail (printf "extraConfig: %s cannot be set here: use the chart value %s" $setting $value) -}}
  {{- end -}}
{{- end -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $before := int .spec.replicas -}}
  {{- $wasAuto := contains "REPLICAS_PER_SHARD" (toJson .spec.template.spec.containers) -}}
  {{- if and $wasAuto (not $isAuto) -}}
    {{- fail "cluster.placement: each pod holds only a part of the data, so a pod must be drained before it is deleted: leave cluster.placement=auto" -}}
  {{- end -}}
  {{- if and (not $wasAuto) (le (mul 2 $.Values.replicas) $before) -}}
    {{- fail (printf "replicas: more than half of the current %d pods must remain, or the cluster loses its quorum and rejects writes" $before) -}}
  {{- end -}}
  {{- if and $isAuto (lt (int $.Values.replicas) $before) -}}
    {{- include "pycluster.checkReplicasManager" .metadata -}}
  {{- end -}}
  {{- if not $.Values.allowUpgradeWithUnreadyPods -}}
    {{- include "pycluster.checkPodsReady" . -}}
  {{- end -}}
  {{- $release := dig "metadata" "labels" "app.kubernetes.io/version" "0.0.0" . -}}
  {{- if and (semverCompare "<0.8.0-0" $release) (not $.Values.replicasResynced) -}}
    {{- fail "the replicas and AOFs of releases before 0.8.0 can differ from their primary: run the full sync and the rewrite as docs/guides/upgrade-notes.md shows, and then set replicasResynced=true" -}}
  {{- end -}}
  {{- if and (semverCompare "<0.10.0-0" $release) (or $before (dig "status" "replicas" 0 .)) -}}
    {{- fail (printf "the pods of release %s cannot run alongside this release. Upgrade one release at a time, or prepare a shutdown as docs/guides/upgrading.md shows, and stop all pods:\nkubectl -n %s scale statefulset %s --replicas=0\nWhen they have exited, repeat the upgrade. Helm 4 also needs --force-conflicts." $release $.Release.Namespace $name) -}}
  {{- end -}}
  {{- $had := false -}}
  {{- range .spec.template.spec.volumes -}}{{- $had = or $had (eq .name "tls") -}}{{- end -}}
  {{- if and $had (not $.Values.tls.enabled) -}}
    {{- fail "tls: a release that has certificates keeps them, because pods without TLS could not communicate with the others: leave tls.enabled=true" -}}
  {{- end -}}
  {{- if and $.Values.tls.enabled (not $had) (not (regexMatch "(?mi)^\\s*tls-required\\s+no\\s*$" $.Values.extraConfig)) -}}
    {{- fail "tls: running pods without TLS could not communicate with the upgraded ones. It takes three upgrades to enable TLS, the first with extraConfig=\"tls-cluster no\\ntls-required no\" (docs/guides/kubernetes.md)" -}}
  {{- end -}}
  {{- $size := (index .spec.volumeClaimTemplates 0).spec.resources.requests.storage -}}
  {{- /* The API server stores a canonical form: 1.5Gi as 1536Mi, and 1.1Gi in thousandths of a byte. */ -}}
  {{- $present := include "pycluster.bytes" (list $size $ofKubernetes) | float64 | ceil -}}
  {{- if ne $present (include "pycluster.bytes" (list $.Values.persistence.size $ofKubernetes) | float64 | ceil) -}}
    {{- fail (printf "persistence.size: the volumes are %s, and Helm cannot resize them. Run these commands, which keep the pods running:\nfor n in $(seq 0 %d); do kubectl -n %s patch pvc data-%s-$n -p '{\"spec\":{\"resources\":{\"requests\":{\"storage\":\"%s\"}}}}'; done\nkubectl -n %s delete statefulset %s --cascade=orphan\nThen repeat the upgrade." $size (sub $before 1) $.Release.Namespace $name (toString $.Values.persistence.size) $.Release.Namespace $name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Fails if Helm's server-side apply would conflict on `replicas`. Takes the metadata of the StatefulSet.

Helm detects the conflict only after the scale-down hook has drained the pods. A template cannot detect --force-conflicts. */}}
{{- define "pycluster.checkReplicasManager" -}}
{{- $isServerSide := false -}}
{{- $patch := list -}}
{{- range $index, $entry := .managedFields -}}
  {{- if eq .manager "helm" -}}
    {{- $isServerSide = or $isServerSide (eq .operation "Apply") -}}
  {{- else if hasKey (dig "fieldsV1" "f:spec" dict $entry) "f:replicas" -}}
    {{- $patch = append $patch (dict "op" "remove" "path" (printf "/metadata/managedFields/%d/fieldsV1/f:spec/f:replicas" $index)) -}}
  {{- end -}}
{{- end -}}
{{- if and $isServerSide $patch -}}
  {{- fail (printf "replicas: the StatefulSet was scaled outside Helm, so the upgrade would drain pods and then fail with a field conflict. Run this command, which returns the field to Helm and keeps the pods running:\nkubectl -n %s patch statefulset %s --type=json -p '%s'\nThen repeat the upgrade." .namespace .name (toJson $patch)) -}}
{{- end -}}
{{- end -}}

{{/* Fails if a rolling update of this StatefulSet would stop a ready pod while another pod is down.

With podManagementPolicy Parallel, Kubernetes replaces pods from the highest ordinal down and ignores the state of the lower
ones. Unready pods at the top are replaced first, so the upgrade that repairs a failed rollout is allowed. */}}
{{- define "pycluster.checkPodsReady" -}}
{{- $unready := "" -}}
{{- range until (int .spec.replicas) -}}
  {{- $name := printf "%s-%d" $.metadata.name . -}}
  {{- $pod := lookup "v1" "Pod" $.metadata.namespace $name -}}
  {{- $isReady := false -}}
  {{- range dig "status" "conditions" list $pod -}}
    {{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True")) -}}
  {{- end -}}
  {{- if or (not $isReady) (dig "metadata" "deletionTimestamp" "" $pod) -}}
    {{- $unready = $name -}}
  {{- else if $unready -}}
    {{- fail (printf "pod %s is not ready, and an upgrade would stop another pod, which may lose the quorum: wait until it is ready, or set allowUpgradeWithUnreadyPods=true" $unready) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Converts a size to bytes. Takes a list of the size string and a dictionary of bytes per unit. */}}
{{- define "pycluster.bytes" -}}
{{- $unit := regexFind "[A-Za-z]*$" (first .) -}}
{{- mulf (trimSuffix $unit (first .)) (get (last .) $unit | default 1) -}}
{{- end -}}
