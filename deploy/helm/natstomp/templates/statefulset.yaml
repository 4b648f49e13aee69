{{- $name := include "natstomp.fullname" . }}
{{- $ports := include "natstomp.ports" . | fromYaml }}
{{- $secrets := include "natstomp.secrets" . | fromYaml }}
{{- $scheme := include "natstomp.adminScheme" . }}
{{- $nodes := toString .Values.replicaCount }}
{{- $installedNodes := include "natstomp.installedNodes" . }}
{{- if ne (eq $nodes "1") (eq $installedNodes "1") }}
{{- fail (printf "replicaCount cannot change from %s to %s: install a new release and restore a backup into it" $installedNodes $nodes) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "natstomp.labels" . | nindent 4 }}
  annotations: {natstomp/nodes: {{ quote $nodes }}}
spec:
  replicas: {{ $nodes }}
  serviceName: {{ $name }}-nodes
  # A pod is not ready until a majority of the pods is running, so Kubernetes must not start them one by one.
  podManagementPolicy: Parallel
  # If replicaCount is lowered before the nodes are removed, their volumes can have the only copies of some messages.
  persistentVolumeClaimRetentionPolicy: {whenScaled: Retain, whenDeleted: Retain}
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "natstomp.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "natstomp.selectorLabels" . | nindent 8 }}
      annotations:
        checksum/config: {{ include "natstomp.configChecksum" . | quote }}
        {{- if not .Values.serviceMonitor.enabled }}
        prometheus.io/scrape: "true"
        prometheus.io/scheme: {{ $scheme }}
        prometheus.io/port: {{ quote $ports.admin }}
        {{- end }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "natstomp.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 15
      {{- if .Values.podAntiAffinity }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "natstomp.selectorLabels" . | nindent 18 }}
      {{- end }}
      containers:
        - name: natstomp
          {{- include "natstomp.container" . | nindent 10 }}
          env:
            {{- if $ports.cluster }}
            - name: NATSTOMP_CLUSTER_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: NATSTOMP_CLUSTER_ADVERTISE, value: "$(NATSTOMP_CLUSTER_NAME).{{ include "natstomp.domain" . }}:{{ $ports.cluster }}"}
            {{- end }}
            {{- if $secrets.cluster }}
            - {name: NATSTOMP_CLUSTER_TOKEN_FILE, value: /secrets/cluster/token}
            {{- end }}
            {{- if $secrets.admin }}
            - {name: NATSTOMP_LISTENERS_ADMIN_TOKENS_FILE, value: /secrets/admin/tokens}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            {{- range $listener, $port := $ports }}
            - {name: {{ $listener }}, containerPort: {{ $port }}}
            {{- end }}
          # After a crash, recovering a large message store can take several minutes.
          startupProbe:
            httpGet: {path: /startupz, port: admin, scheme: {{ upper $scheme }}}
            timeoutSeconds: 5
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: {path: /readyz, port: admin, scheme: {{ upper $scheme }}}
            timeoutSeconds: 5
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: admin, scheme: {{ upper $scheme }}}
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          # Kubernetes does not update a file that is mounted with subPath, so natstomp could not reload it.
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/natstomp}
            {{- range $dir, $_ := $secrets }}
            - {name: {{ $dir }}, mountPath: /secrets/{{ $dir }}}
            {{- end }}
      volumes:
        - {name: config, configMap: {name: {{ $name }}}}
        {{- range $dir, $secret := $secrets }}
        - {name: {{ $dir }}, secret: {secretName: {{ quote $secret }}}}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
