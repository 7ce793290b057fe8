{{- include "pycluster.restoreDefaults" . -}}
{{- $name := include "pycluster.fullname" . }}
{{- $passwords := "" }}
{{- if and .Values.auth.enabled .Values.auth.usersExistingSecret }}
{{- $passwords = (lookup "v1" "Secret" .Release.Namespace .Values.auth.usersExistingSecret).data | default dict | toYaml }}
{{- else if .Values.auth.enabled }}
{{- $passwords = omit (include "pycluster.passwords" . | fromYaml) "REDIS_URL" | toYaml }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "pycluster.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-pods
  replicas: {{ .Values.replicas }}
  # Start pods in parallel: after a full shutdown, no pod becomes ready until a majority is running.
  podManagementPolicy: Parallel
  # During a rolling update, a pod must be ready for this long before the next one is stopped.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "pycluster.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "pycluster.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        # Trigger a rolling restart when the files or passwords that pods read at startup change.
        checksum/files: {{ include "pycluster.shared_state" . | sha256sum }}
        checksum/passwords: {{ $passwords | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: {{ .Values.rbac.create }}
      {{- if .Values.rbac.create }}
      serviceAccountName: {{ $name }}
      {{- end }}
      # Service links would add environment variables that start with PYCLUSTER_.
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      # A stopping pod switches its primaries over to other pods and then saves its data.
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      topologySpreadConstraints:
        # One pod per Kubernetes node. Pods share nodes only if there are fewer nodes than pods.
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # Ignore tainted nodes, such as the control plane, which would otherwise count as empty.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- include "pycluster.selector" . | nindent 14 }}
        {{- if not (contains "topology.kubernetes.io/zone" (toYaml .Values.topologySpreadConstraints)) }}
        # Only a preference, because nodes without a zone label would otherwise be unschedulable.
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- include "pycluster.selector" . | nindent 14 }}
        {{- end }}
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: pycluster
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          command: [python3, /etc/pycluster/start.py]
          ports:
            - {name: redis, containerPort: 6379}
            - {name: cluster, containerPort: 7000}
            - {name: metrics, containerPort: 9121}
            - {name: bus, containerPort: 17000}
            {{- if .Values.cachePort.enabled }}
            - {name: cache, containerPort: 16380}
            {{- end }}
            {{- if .Values.memcachedPort.enabled }}
            - {name: memcached, containerPort: 16381}
            {{- end }}
            {{- if .Values.proxy.enabled }}
            - {name: proxy, containerPort: 6380}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # The stable DNS name for other pods and cluster clients. The pod's IP address changes on every start.
            - name: POD_HOST
              value: $(POD_NAME).{{ $name }}-pods.{{ .Release.Namespace }}.svc
            # Empty unless Kubernetes copies the label from the node to the pod.
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- if .Values.rbac.readNodeZone }}
            - name: ZONE_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- end }}
            {{- if .Values.rbac.create }}
            - {name: SERVICE_ACCOUNT, value: /var/run/secrets/kubernetes.io/serviceaccount}
            {{- end }}
            - {name: NAMESPACE, value: {{ .Release.Namespace | quote }}}
            - {name: GRACE_PERIOD_S, value: {{ .Values.terminationGracePeriodSeconds | int | quote }}}
            # A pod that returns with an empty volume removes its previous host, unless that host had the only copy of a shard.
            - {name: PYCLUSTER_REPLACE_LOST_HOST, value: "1"}
            - name: MEMORY_MIB
              valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}
            - {name: MAXMEMORY, value: {{ .Values.maxmemory | quote }}}
            - {name: MAXMEMORY_POLICY, value: {{ .Values.maxmemoryPolicy | quote }}}
            - {name: SHARDS_POLICY, value: {{ .Values.cluster.maxmemoryPolicy | quote }}}
            - {name: CLUSTER_ENABLED, value: {{ .Values.cluster.enabled | quote }}}
            - {name: SHARDS, value: {{ ternary .Values.cluster.shards 1 .Values.cluster.enabled | quote }}}
            {{- if eq .Values.cluster.placement "auto" }}
            - {name: REPLICAS_PER_SHARD, value: {{ .Values.cluster.replicasPerShard | quote }}}
            {{- end }}
            {{- with .Values.proxy }}
            {{- if .enabled }}
            {{- $target := ternary "=6379" (printf ",transactions=%s" .transactions) (eq .target "plain") }}
            - {name: PROXY_PORT, value: {{ printf "6380%s,timeout=%v" $target .timeout | quote }}}
            {{- end }}
            - {name: PROXY_WORKERS, value: {{ .workers | quote }}}
            {{- end }}
            {{- with .Values.redisPort }}
            {{- $isUnset := kindIs "invalid" .enabled }}
            - {name: KEEPS_PORT_KIND, value: {{ $isUnset | quote }}}
            - {name: REDIS_PORT_TIMEOUT, value: {{ ternary .timeout "" (or $isUnset .enabled) | quote }}}
            {{- end }}
            {{- range $name, $port := dict "CACHE" .Values.cachePort "MEMCACHED" .Values.memcachedPort }}
            - {name: {{ $name }}_PORT_TIMEOUT, value: {{ ternary $port.timeout "" $port.enabled | quote }}}
            {{- end }}
            # This is also where `pycluster status` looks by default.
            - {name: DIRECTORY, value: /data/pycluster-data}
            - {name: CONFIG, value: /etc/pycluster}
            - {name: USERS, value: /secrets/users}
            - {name: SECRET_FILE, value: /secrets/hosts/secret}
            - {name: TMPDIR, value: /tmp}
            {{- with include "pycluster.defaultPasswordKey" . }}
            # For `kubectl exec -it {{ $name }}-0 -- redis-cli`.
            - name: REDISCLI_AUTH
              valueFrom:
                secretKeyRef:
                  name: {{ include "pycluster.usersSecret" $ }}
                  key: {{ . }}
                  optional: true
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          readinessProbe:
            periodSeconds: 5
            timeoutSeconds: 5
            exec:
              command:
                - bash
                - -c
                - |
                  # Ready means that the pod can reach a quorum, and that its copies of the data are complete.
                  exec 3<>/dev/tcp/127.0.0.1/9121 || exit 1
                  printf 'GET /ready HTTP/1.0\r\n\r\n' >&3
                  read -r _ status _ <&3
                  sed '1,/^\r$/d' <&3
                  [ "$status" = 200 ]
          lifecycle:
            preStop:
              exec:
                # Wait until the Service stops sending new clients here, and drain the pod in a scale-down. SIGTERM then
                # starts the switchover.
                command: [sh, -c, "sleep 5 && exec python3 /etc/pycluster/stop.py"]
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/pycluster, readOnly: true}
            - {name: hosts, mountPath: /secrets/hosts, readOnly: true}
            {{- if .Values.auth.enabled }}
            - {name: users, mountPath: /secrets/users, readOnly: true}
            {{- end }}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          {{- if include "pycluster.secretFiles" . }}
          projected:
            sources:
              - configMap: {name: {{ $name }}}
              - secret: {name: {{ $name }}-config}
          {{- else }}
          configMap: {name: {{ $name }}}
          {{- end }}
        - name: hosts
          secret: {secretName: {{ include "pycluster.hostsSecret" . }}}
        {{- if .Values.auth.enabled }}
        - name: users
          secret: {secretName: {{ include "pycluster.usersSecret" . }}}
        {{- end }}
        {{- if .Values.tls.enabled }}
        # Pods reload a renewed certificate automatically.
        - name: tls
          secret: {secretName: {{ include "pycluster.tlsSecret" . }}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- with .Values.persistence.labels }}
        labels: {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- with .Values.persistence.annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: {{- toYaml .Values.persistence.accessModes | nindent 10 }}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size }}}
