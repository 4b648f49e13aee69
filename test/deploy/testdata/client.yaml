apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  automountServiceAccountToken: false
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: client
      image: CLIENT_IMAGE
      env: [{name: CA, valueFrom: {secretKeyRef: {name: natstomp-tls, key: tls.crt, optional: true}}}]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
