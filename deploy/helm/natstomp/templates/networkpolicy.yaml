{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "natstomp.fullname" . }}
  labels: {{- include "natstomp.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "natstomp.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The other nodes and the backup jobs.
    - from:
        - podSelector:
            matchLabels: {{- include "natstomp.releaseLabels" . | nindent 14 }}
    {{- range $listener, $port := omit (include "natstomp.ports" . | fromYaml) "cluster" }}
    - ports: [{port: {{ $port }}}]
      {{- with eq $listener "admin" | ternary $.Values.networkPolicy.adminFrom $.Values.networkPolicy.clientsFrom }}
      from: {{ toJson . }}
      {{- end }}
    {{- end }}
{{- end }}
