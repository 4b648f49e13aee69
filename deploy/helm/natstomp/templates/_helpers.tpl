{{- define "natstomp.name" -}}
{{ .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/*
The name from which all other names derive. It has at most 36 characters, because the backup CronJobs add 16 and may
have 52. A longer name ends in a hash, so that it stays unique.
*/}}
{{- define "natstomp.fullname" -}}
{{- $name := include "natstomp.name" . }}
{{- $name = contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- $name = .Values.fullnameOverride | default $name }}
{{- if gt (len $name) 36 }}{{ trunc 27 $name | trimSuffix "-" }}-{{ sha256sum $name | trunc 8 }}{{ else }}{{ $name }}{{ end }}
{{- end }}

{{- define "natstomp.releaseLabels" -}}
app.kubernetes.io/name: {{ include "natstomp.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the nodes, but not the pods of the backup jobs. */}}
{{- define "natstomp.selectorLabels" -}}
{{ include "natstomp.releaseLabels" . }}
app.kubernetes.io/component: broker
{{- end }}

{{- define "natstomp.labels" -}}
{{ include "natstomp.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "natstomp.domain" -}}
{{ include "natstomp.fullname" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The replicaCount before this upgrade. It is the new value if the release is not installed, or is only rendered. */}}
{{- define "natstomp.installedNodes" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "natstomp.fullname" .) }}
{{- dig "metadata" "annotations" "natstomp/nodes" .Values.replicaCount $installed }}
{{- end }}

{{/* The fields that the nodes and the backup jobs share. */}}
{{- define "natstomp.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{- define "natstomp.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ toJson .Values.securityContext }}
{{- end }}

{{/* The Secrets that the nodes mount, by their directory in /secrets. */}}
{{- define "natstomp.secrets" -}}
{{- if .Values.auth.enabled }}
auth: {{ required "set auth.existingSecret to a Secret with users.txt and policy.csv, or set auth.enabled=false" .Values.auth.existingSecret | quote }}
{{- end }}
{{- if .Values.tls.enabled }}
tls: {{ required "set tls.existingSecret to a Secret with tls.crt and tls.key, or set tls.enabled=false" .Values.tls.existingSecret | quote }}
{{- end }}
{{- /* Without a configured token, a node prints one with full access to its log. */}}
{{- if or .Values.admin.existingSecret .Values.auth.enabled .Values.backup.enabled .Values.serviceMonitor.enabled }}
admin: {{ required "set admin.existingSecret to a Secret with the admin tokens" .Values.admin.existingSecret | quote }}
{{- end }}
{{- if gt (int .Values.replicaCount) 1 }}
{{- if or .Values.cluster.existingSecret (not .Values.cluster.existingTLSSecret) }}
cluster: {{ required "a cluster needs cluster.existingSecret or cluster.existingTLSSecret" .Values.cluster.existingSecret | quote }}
{{- end }}
{{- with .Values.cluster.existingTLSSecret }}
cluster-tls: {{ quote . }}
{{- end }}
{{- end }}
{{- end }}

{{/* The settings that follow from the values. */}}
{{- define "natstomp.generatedConfig" -}}
allow_insecure: {{ not .Values.auth.enabled }}
listeners:
{{- if .Values.tls.enabled }}
  tcp: {address: "off"}
  ws: {address: "off"}
  {{- range $name, $port := dict "tls" 61614 "wss" 15673 "nats" 4223 "admin" 8161 }}
  {{ $name }}: {address: "0.0.0.0:{{ $port }}", cert_file: /secrets/tls/tls.crt, key_file: /secrets/tls/tls.key}
  {{- end }}
{{- else }}
  tcp: {address: "0.0.0.0:61613"}
  ws: {address: "0.0.0.0:15674"}
  nats: {address: "0.0.0.0:4223"}
  admin: {address: "0.0.0.0:8161"}
{{- end }}
{{- if .Values.auth.enabled }}
auth: {users_file: /secrets/auth/users.txt}
authz: {policy: /secrets/auth/policy.csv}
{{- end }}
nats:
  embedded: {listen: "off", store_dir: /data/natstomp-data}
{{- if gt (int .Values.replicaCount) 1 }}
cluster:
  listen: "0.0.0.0:6222"
  routes:
  {{- range until (int .Values.replicaCount) }}
    - {{ include "natstomp.fullname" $ }}-{{ . }}.{{ include "natstomp.domain" $ }}:6222
  {{- end }}
  {{- if .Values.cluster.existingTLSSecret }}
  tls: {ca_file: /secrets/cluster-tls/ca.crt, cert_file: /secrets/cluster-tls/tls.crt, key_file: /secrets/cluster-tls/tls.key}
  {{- end }}
{{- end }}
{{- end }}

{{/* natstomp.yaml. Each source overrides those before it. */}}
{{- define "natstomp.config" -}}
{{- $defaults := dict "auth" (dict "mode" (ternary "users" "none" .Values.auth.enabled)) }}
{{- $file := fromYaml .Values.configFile }}
{{- with $file.Error }}{{ fail (print "configFile: " .) }}{{ end }}
{{- $config := mergeOverwrite $defaults $file (include "natstomp.generatedConfig" . | fromYaml) .Values.config }}
{{- if and .Values.auth.enabled (eq $config.auth.mode "none") }}
{{- fail "config or configFile sets auth.mode to none: choose another mode, or set auth.enabled=false" }}
{{- end }}
{{- if and (not .Values.auth.enabled) (contains "users" $config.auth.mode) }}
{{- fail "config or configFile needs a users file: set auth.enabled=true and auth.existingSecret" }}
{{- end }}
{{- if not (contains "users" $config.auth.mode) }}{{ $_ := unset $config.auth "users_file" }}{{ end }}
{{- toYaml $config }}
{{- end }}

{{/* Running nodes learn the addresses of new members, so a change to cluster.routes must not restart them. */}}
{{- define "natstomp.configChecksum" -}}
{{- $config := include "natstomp.config" . | fromYaml }}
{{- with $config.cluster }}{{ $_ := unset . "routes" }}{{ end }}
{{- toYaml $config | sha256sum }}
{{- end }}

{{/* The ports in natstomp.yaml, by the name of their listener. */}}
{{- define "natstomp.ports" -}}
{{- $config := include "natstomp.config" . | fromYaml }}
{{- range $name, $listener := set (omit $config.listeners "optional") "cluster" (dict "address" (dig "cluster" "listen" "" $config)) }}
{{- with regexFind "[0-9]+$" (toString $listener.address) }}
{{ $name }}: {{ . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "natstomp.adminScheme" -}}
{{ if (include "natstomp.config" . | fromYaml).listeners.admin.cert_file }}https{{ else }}http{{ end }}
{{- end }}
