# Gives each pod a DNS name, such as natstomp-0.natstomp-nodes, at which the other nodes reach it.
apiVersion: v1
kind: Service
metadata:
  name: natstomp-nodes
spec:
  clusterIP: None
  # The nodes must find each other before they can become ready.
  publishNotReadyAddresses: true
  ports:
    - {name: cluster, port: 6222, targetPort: cluster}
