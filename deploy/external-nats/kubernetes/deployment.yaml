apiVersion: apps/v1
kind: Deployment
metadata:
  name: natstomp
spec:
  replicas: 2
  template:
    metadata:
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8161"
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: natstomp
          image: natstomp
          env:
            # Optional admin tokens for all pods. Without them, each pod generates a token that only this pod accepts.
            - name: NATSTOMP_LISTENERS_ADMIN_TOKENS
              valueFrom: {secretKeyRef: {name: natstomp-admin, key: tokens, optional: true}}
            # The token that the NATS servers require, if any.
            - name: NATSTOMP_NATS_TOKEN
              valueFrom: {secretKeyRef: {name: natstomp-nats, key: token, optional: true}}
          ports:
            - {name: stomp, containerPort: 61613}
            - {name: ws, containerPort: 15674}
            - {name: admin, containerPort: 8161}
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            timeoutSeconds: 5
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: configuration, mountPath: /etc/natstomp}
      volumes:
        - name: configuration
          configMap: {name: natstomp}
