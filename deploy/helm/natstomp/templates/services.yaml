{{- $name := include "natstomp.fullname" . }}
{{- $ports := include "natstomp.ports" . | fromYaml }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "natstomp.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  sessionAffinity: {{ .Values.service.sessionAffinity }}
  selector: {{- include "natstomp.selectorLabels" . | nindent 4 }}
  ports:
    {{- range $listener, $port := omit $ports "admin" "cluster" }}
    - {name: {{ $listener }}, port: {{ $port }}, targetPort: {{ $listener }}}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-admin
  labels: {{- include "natstomp.labels" . | nindent 4 }}
spec:
  selector: {{- include "natstomp.selectorLabels" . | nindent 4 }}
  ports:
    - {name: admin, port: {{ $ports.admin }}, targetPort: admin}
---
# Gives each pod a DNS name. The nodes and Prometheus must find a pod before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "natstomp.labels" . | nindent 4 }}
    app.kubernetes.io/component: broker
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "natstomp.selectorLabels" . | nindent 4 }}
  ports:
    {{- range $listener, $port := pick $ports "admin" "cluster" }}
    - {name: {{ $listener }}, port: {{ $port }}, targetPort: {{ $listener }}}
    {{- end }}
