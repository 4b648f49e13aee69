# The queues need a majority of the nodes, so kubectl drain and the cluster autoscaler may evict only one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: natstomp
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: natstomp}
