{{- if gt (int .Values.replicaCount) 1 }}
# A queue needs two of its three replicas, however many nodes there are. So kubectl drain and the cluster autoscaler may
# evict only one pod at a time.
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
