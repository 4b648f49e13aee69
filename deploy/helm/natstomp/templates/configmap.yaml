apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "natstomp.fullname" . }}
  labels: {{- include "natstomp.labels" . | nindent 4 }}
data:
  natstomp.yaml: | {{- include "natstomp.config" . | nindent 4 }}
