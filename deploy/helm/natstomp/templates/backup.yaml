{{- if .Values.backup.enabled }}
{{- $name := include "natstomp.fullname" . }}
{{- $hasTLS := eq (include "natstomp.adminScheme" .) "https" }}
{{- range .Values.backup.schedules }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup-{{ .name }}
  labels: {{- include "natstomp.labels" $ | nindent 4 }}
spec:
  schedule: {{ quote .schedule }}
  # A job that hangs must not block the later ones.
  concurrencyPolicy: Replace
  jobTemplate:
    spec:
      template:
        metadata:
          labels: {{- include "natstomp.releaseLabels" $ | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
          {{- include "natstomp.pod" $ | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "natstomp.container" $ | nindent 14 }}
              args: [backup, /backup/{{ $name }}-{{ .name }}.zip]
              env:
                - {name: NATSTOMP_LISTENERS_ADMIN_ADDRESS, value: "{{ $name }}-admin.{{ $.Release.Namespace }}.svc:{{ (include "natstomp.ports" $ | fromYaml).admin }}"}
                - name: NATSTOMP_ADMIN_TOKEN
                  valueFrom: {secretKeyRef: {name: {{ quote $.Values.admin.existingSecret }}, key: backup-token}}
                {{- if $hasTLS }}
                # The command trusts the nodes' own certificate, whichever names it has.
                - {name: NATSTOMP_LISTENERS_ADMIN_CERT_FILE, value: /secrets/tls/tls.crt}
                {{- end }}
              resources: {{ toJson $.Values.backup.resources }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                {{- if $hasTLS }}
                - {name: tls, mountPath: /secrets/tls}
                {{- end }}
          volumes:
            - name: backup
              persistentVolumeClaim:
                claimName: {{ required "set backup.existingClaim to the PersistentVolumeClaim for the backups" $.Values.backup.existingClaim | quote }}
            {{- if $hasTLS }}
            - {name: tls, secret: {secretName: {{ quote $.Values.tls.existingSecret }}, items: [{key: tls.crt, path: tls.crt}]}}
            {{- end }}
{{- end }}
{{- end }}
