# Deploys natstomp with an embedded NATS server and a volume for its messages. To customize it, write an overlay that
# lists this directory under "resources", names the image you built from the Dockerfile under "images", and supplies
# your own natstomp.yaml with "behavior: merge".
#
#   kubectl apply -k deploy/kubernetes
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
labels:
  - pairs: {app.kubernetes.io/name: natstomp}
    includeSelectors: true
    includeTemplates: true
resources: [service.yaml, statefulset.yaml]
configMapGenerator:
  - name: natstomp
    files: [natstomp.yaml]
