{{- if gt (int .Values.replicaCount) 1 }}
# The queues need a majority of the nodes, so kubectl drain and the cluster autoscaler may evict only one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "natstomp.fullname" . }}
  labels: {{- include "natstomp.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "natstomp.selectorLabels" . | nindent 6 }}
{{- end }}
