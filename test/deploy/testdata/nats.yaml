# The NATS cluster that deploy/external-nats/kubernetes expects.
apiVersion: v1
kind: Service
metadata: {name: nats-headless}
spec: {clusterIP: None, selector: {app: nats}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: nats}
spec:
  replicas: 3
  serviceName: nats-headless
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: nats}}
  template:
    metadata: {labels: {app: nats}}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: nats
          image: NATS_IMAGE
          args: [--config, /etc/nats/nats.conf, --name, $(POD)]
          env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: config, mountPath: /etc/nats}, {name: data, mountPath: /data}]
      volumes: [{name: config, configMap: {name: nats}}, {name: data, emptyDir: {}}]
