apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: natstomp
spec:
  # The number of replicas must match cluster.routes in natstomp.yaml. Do not use an autoscaler.
  replicas: 3
  serviceName: natstomp-nodes
  # A pod is not ready until a majority of the pods is running, so Kubernetes must not start them one by one.
  podManagementPolicy: Parallel
  # In a rolling update, give each pod time to catch up before the next one stops.
  minReadySeconds: 30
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
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # Each pod needs its own machine. Remove this rule to try natstomp on fewer than three machines.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: natstomp}
      containers:
        - name: natstomp
          image: natstomp
          env:
            - name: NATSTOMP_CLUSTER_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NATSTOMP_CLUSTER_ADVERTISE
              value: $(NATSTOMP_CLUSTER_NAME).natstomp-nodes:6222
            - name: NATSTOMP_CLUSTER_TOKEN
              valueFrom: {secretKeyRef: {name: natstomp-cluster, key: token}}
            # Your own admin tokens are optional. Without them, the pods derive one from the cluster token and print it.
            - name: NATSTOMP_LISTENERS_ADMIN_TOKENS
              valueFrom: {secretKeyRef: {name: natstomp-admin, key: tokens, optional: true}}
          ports:
            - {name: stomp, containerPort: 61613}
            - {name: ws, containerPort: 15674}
            - {name: admin, containerPort: 8161}
            - {name: cluster, containerPort: 6222}
          # After a crash, recovering a large message store can take several minutes.
          startupProbe:
            httpGet: {path: /startupz, port: admin}
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: admin}
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: configuration, mountPath: /etc/natstomp}
            - {name: data, mountPath: /data}
      volumes:
        - name: configuration
          configMap: {name: natstomp}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
