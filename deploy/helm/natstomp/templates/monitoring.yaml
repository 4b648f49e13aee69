{{- $name := include "natstomp.fullname" . }}
{{- $job := printf "%s/%s" .Release.Namespace $name }}
{{- if .Values.serviceMonitor.enabled }}
{{- $scheme := include "natstomp.adminScheme" . }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- include "natstomp.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "natstomp.selectorLabels" . | nindent 6 }}
  endpoints:
    {{- range $endpoint, $path := dict "node" "/metrics" "queues" "/metrics/per-object" }}
    - port: admin
      path: {{ $path }}
      {{- if eq $endpoint "queues" }}
      params: {family: [queues]}
      {{- end }}
      scheme: {{ $scheme }}
      {{- if eq $scheme "https" }}
      # Trusts the nodes' own certificate, whichever authority has signed it.
      tlsConfig:
        ca: {secret: {name: {{ quote $.Values.tls.existingSecret }}, key: tls.crt}}
        serverName: {{ $.Values.serviceMonitor.serverName | default (printf "%s.%s.svc" $name $.Release.Namespace) | quote }}
      {{- end }}
      authorization:
        credentials: {name: {{ quote $.Values.admin.existingSecret }}, key: metrics-token}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        - {action: replace, targetLabel: endpoint, replacement: {{ $endpoint }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
    {{- end }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
{{- if not .Values.serviceMonitor.enabled }}{{ fail "prometheusRule.enabled needs serviceMonitor.enabled" }}{{ end }}
{{- /* alerts.yml is a link to deploy/alerts.yml. Each rule is limited to the job of this release. */}}
{{- $groups := (.Files.Get "alerts.yml" | fromYaml).groups | required "cannot read the chart's alerts.yml" }}
{{- range $groups }}
{{- range .rules }}
{{- $expr := replace `job="natstomp"` (printf `job=%q,endpoint="node"` $job) .expr }}
{{- $expr = replace `job="natstomp-queues"` (printf `job=%q,endpoint="queues"` $job) $expr }}
{{- $_ := set . "expr" (regexReplaceAll `(natstomp_\w+)(\{([^}]*)\})?` $expr (printf `${1}{job=%q,${3}}` $job) | replace ",}" "}") }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- include "natstomp.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
